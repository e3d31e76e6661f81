/** Reads pages of the stream list from `/admin/catalog`. */
import { sendForJson } from "../requests.js";
import { encodeQuery } from "../routes.js";

const PAGE_ITEMS = 100;
/** A page ends after about this many names even if it is not full. The user may continue with Next. */
const SCANNED_MAX = 1_000_000;

/**
 * Returns `{ items, next?, scanned }`. The node examines a limited number of names per request, so a search may take several.
 * `onProgress` receives the incomplete page after each but the last.
 */
export async function readCatalog({ prefix, search, isFlat, cursor }, signal, onProgress) {
  const folders = search === "" && !isFlat;
  let page = { items: [], next: cursor, scanned: 0 };
  while (true) {
    const query = encodeQuery({ prefix, search, folders, cursor: page.next, limit: PAGE_ITEMS - page.items.length });
    const { value } = await sendForJson(`/admin/catalog${query}`, { signal });
    page = { items: [...page.items, ...value.items], next: value.next ?? undefined, scanned: page.scanned + value.scanned };
    if (page.next === undefined || page.items.length === PAGE_ITEMS || page.scanned >= SCANNED_MAX) return page;
    onProgress(page);
  }
}
