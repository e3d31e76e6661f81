/**
 * Pages through a stream whose offsets may have gaps, as after compaction. `read(from)` returns one response as
 * `{ records, next, isUpToDate }`, which may have no records although more follow.
 */

/** A page is returned empty after this many responses, and the user may continue with Next. */
const EMPTY_READS_MAX = 20;
const WIDENING = 8;

/** Returns the first page from `from` on that has records, with `from`. */
export async function readForward(read, from) {
  let page = await read(from);
  for (let count = 1; page.records.length === 0 && !page.isUpToDate && count < EMPTY_READS_MAX; count++) page = await read(page.next);
  return { ...page, from };
}

/**
 * Returns a page that leads up to `end`. A stream is read only forwards, so this looks further back until it finds about `count`
 * records, and bisects if it finds more. Without gaps, it takes one read.
 */
export async function readBackward(read, { startOffset, end, count }) {
  const countOf = ({ records }) => records.filter(({ seq }) => seq < end).length;
  /** The earliest page that reaches the end, and the latest that does not. */
  let short = null;
  let overfull = null;
  let from = Math.max(startOffset, end - count);
  while (true) {
    const page = await readForward(read, from);
    if (page.next < end && !page.isUpToDate) overfull = page;
    else if (countOf(page) >= count / 2 || from === startOffset) return page;
    else short = page;
    // Large records fill a page with fewer than `count`.
    if (short === null) return page;
    if (overfull === null) from = Math.max(startOffset, end - (end - from) * WIDENING);
    else if (short.from - overfull.from > 1) from = Math.floor((short.from + overfull.from) / 2);
    else return countOf(short) > 0 ? short : overfull;
  }
}
