/** Reads all pages of a list of names. */

const PAGE_NAMES = 5000;
export const LISTED_NAMES_MAX = 50_000;

/** `listPage({ cursor, limit })` returns `{ items, stored?, next? }`. Returns `{ rows, isCut }`, where a row is `{ item, stored }`. */
export async function listAll(listPage) {
  let rows = [];
  let cursor = "";
  while (cursor !== undefined && rows.length < LISTED_NAMES_MAX) {
    const { items, stored, next } = await listPage({ cursor, limit: PAGE_NAMES });
    rows = rows.concat(items.map((item, at) => ({ item, stored: stored?.[at] ?? null })));
    cursor = next;
  }
  return { rows, isCut: cursor !== undefined };
}
