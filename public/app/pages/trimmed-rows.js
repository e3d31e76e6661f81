/** Keeps a list of records true while their stream or topic is trimmed, by a user or by retention. */
import { element, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";

/** Removes the rows of trimmed records from `list`, and returns how many those were. */
export function removeTrimmedRows(list, stream) {
  const trimmed = trimmedRows(list, stream);
  for (const row of trimmed) row.remove();
  return trimmed.length;
}

/** For a live tail. It keeps the rows, because a queue trims its jobs sooner than anyone can read them. */
export function markTrimmedRows(list, stream) {
  for (const row of trimmedRows(list, stream)) row.toggleAttribute("data-trimmed", true);
}

function trimmedRows(list, stream) {
  return [...list.querySelectorAll(".record")].filter(({ record }) => stream.isTrimmed(record));
}

/** Returns `{ node, add(count), clear() }`. It says why rows have disappeared, and is hidden while none has. */
export function makeTrimNotice() {
  const node = element("p", { class: "gap-row", role: "status", hidden: true });
  let total = 0;
  const show = (count) => {
    total = count;
    node.hidden = total === 0;
    setText(node, total === 0 ? "" : `${formatNumberOf(total, "record")} shown here ${total === 1 ? "has" : "have"} been trimmed`);
  };
  return { node, add: (count) => show(total + count), clear: () => show(0) };
}
