/**
 * The rows of a live tail, newest first. They are added once per animation frame, however fast records arrive. The last records are
 * kept whether or not they match the filter, so that the list has no hole after the filter has changed.
 */
import { setText } from "./dom.js";
import { formatNumberOf } from "./format.js";

const ROWS_MAX = 400;
/** New rows push the others down while the user is within this distance of the top. */
export const NEAR_TOP_PX = 8;

export function makeLiveRows({ list, scroller, count, makeRow, signal }) {
  /**
   * Both have entries, oldest first. An entry has a `row`, or the `record` from which that is made, since a row keeps only the start of
   * a large body. The entry of a gap has no `position`.
   */
  let recent = [];
  let waiting = [];
  let frame = 0;
  let total = 0;
  /** Whether the list lacks earlier records that the current filter would show. */
  let hasDroppedEarlier = false;
  signal.addEventListener("abort", () => cancelAnimationFrame(frame));

  const rowOf = (entry) => {
    entry.row ??= makeRow(entry.record);
    entry.record = null;
    return entry.row;
  };
  const flush = () => {
    frame = 0;
    for (const entry of recent) rowOf(entry);
    const isReading = scroller.scrollTop > NEAR_TOP_PX || list.querySelector(".record[open]") !== null;
    const heightBefore = list.offsetHeight;
    list.prepend(...waiting.reverse().map(rowOf));
    waiting = [];
    // Keep the rows that the user is reading in place.
    if (isReading) scroller.scrollTop += list.offsetHeight - heightBefore;
    while (list.children.length > ROWS_MAX) list.lastElementChild.remove();
    const scope = hasDroppedEarlier ? `. A new filter reaches back only ${ROWS_MAX} records` : "";
    setText(
      count,
      `${formatNumberOf(total, "record")} since this view was opened; showing at most the last ${ROWS_MAX}, newest first${scope}`,
    );
  };
  const push = (all, shown) => {
    recent = [...recent, ...all].slice(-ROWS_MAX);
    waiting = [...waiting, ...shown].slice(-ROWS_MAX);
    if (frame === 0) frame = requestAnimationFrame(flush);
  };
  return {
    /** `matches` are those of `records` that are shown. */
    add(records, matches) {
      total += records.length;
      const entries = new Map(records.slice(-ROWS_MAX).map((record) => [record, entryOf(record)]));
      const shown = matches.slice(-ROWS_MAX).map((record) => entries.get(record) ?? entryOf(record));
      push([...entries.values()], shown);
    },
    addGap(row) {
      const entry = { row };
      push([entry], [entry]);
    },
    showAs(mode) {
      for (const row of new Set([...list.children, ...recent.map(rowOf)])) row.showAs?.(mode);
    },
    /** `keep` takes the positions of records, and resolves to those that match. */
    async filterAgain(keep) {
      const matches = new Set(await keep(recent.flatMap(({ position }) => position ?? [])));
      hasDroppedEarlier = total > ROWS_MAX;
      list.replaceChildren();
      waiting = [];
      push(
        [],
        recent.filter(({ position }) => position === undefined || matches.has(position)),
      );
    },
    clear() {
      recent = [];
      waiting = [];
      list.replaceChildren();
    },
  };
}

function entryOf(record) {
  const { segment, seq, timestamp } = record;
  return { position: { segment, seq, timestamp }, record };
}
