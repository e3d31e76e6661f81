/** Reads pages of the stream list from `/admin/catalog`. */
import { pollSlowly } from "../pages/slow-poll.js";
import { sendForJson } from "../requests.js";
import { encodeQuery } from "../routes.js";

const PAGE_ITEMS = 100;
/** The node lists only by name, so a sorted page reads this many items, and sorts those. */
const SORTED_PAGE_ITEMS = 1000;
/** A page ends after about this many names even if it is not full. The user may continue with Next. */
const SCANNED_MAX = 1_000_000;

/**
 * Returns `{ items, next?, scanned, isLimited? }`. The node examines a limited number of names per request, so a search may take several.
 * `onProgress` receives the incomplete page after each but the last.
 */
export async function readCatalog({ prefix, search, isFlat, cursor, sort }, signal, onProgress) {
  const folders = search === "" && !isFlat;
  const itemsMax = sort === "" ? PAGE_ITEMS : SORTED_PAGE_ITEMS;
  let page = { items: [], next: cursor, scanned: 0 };
  while (true) {
    const limit = Math.min(PAGE_ITEMS, itemsMax - page.items.length);
    const query = encodeQuery({ prefix, search, folders, groupOutputs: true, cursor: page.next, limit });
    const { value } = await sendForJson(`/admin/catalog${query}`, { signal });
    page = {
      items: [...page.items, ...value.items],
      next: value.next ?? undefined,
      scanned: page.scanned + value.scanned,
      isLimited: value.isLimited,
    };
    if (page.next === undefined || page.items.length === itemsMax || page.scanned >= SCANNED_MAX) return page;
    onProgress(page);
  }
}

/** Calls `onTotals` with a stream's or topic's `{ records, bytes }` now, at some polls, and when the returned function is called. */
export function watchTotals(name, feed, signal, onTotals) {
  const read = async () => {
    // A name comes before all others that begin with it.
    const { value } = await sendForJson(`/admin/catalog${encodeQuery({ prefix: name, limit: 1 })}`, { signal });
    const [item] = value.items;
    if (item?.name === name && !signal.aborted) onTotals({ records: item.records, bytes: item.bytes });
  };
  const readNow = pollSlowly(read, feed, signal);
  void readNow();
  return readNow;
}
