/** The progress of the latest erasure, on every tab of a stream or topic. */
import { element, renderWhenChanged, setState, setText } from "../dom.js";
import { formatInstant, formatNumberOf } from "../format.js";

const MEANINGS = {
  started: "The records may still be readable.",
  unreadable: "No request returns the records, but their bytes may still be stored.",
  gone: "The bytes of the records are deleted.",
};

/** `show` takes the `erasure` of an inspection, which is undefined if there has been none. */
export function makeErasurePanel() {
  const milestone = element("span", { class: "tag" });
  const progress = element("p");
  const note = element("p");
  const unreachedTitle = element("summary");
  const unreached = element("ul");
  const details = element("details", { class: "fold" }, unreachedTitle, unreached);
  const title = element("h2", {}, "Latest erasure ", milestone);
  const root = element(
    "section",
    { class: "panel erasure-panel", "aria-label": "Latest erasure", hidden: true },
    title,
    progress,
    note,
    details,
  );

  const show = (erasure) => {
    root.hidden = erasure === undefined;
    if (erasure === undefined) return;
    setText(milestone, erasure.milestone);
    setState(milestone, erasure.milestone === "gone" ? "good" : "warn");
    setText(progress, describeProgress(erasure));
    setText(note, describeStage(erasure));
    note.className = erasure.isFailing ? "warning" : "hint";
    note.hidden = erasure.milestone === "gone";
    details.hidden = erasure.unreached.length === 0;
    setText(unreachedTitle, `Not reached (${erasure.unreached.length})`);
    renderWhenChanged(unreached, erasure.unreached, () => erasure.unreached.map((place) => element("li", {}, place)));
  };
  return { root, show };
}

function describeProgress({ startedAtMs, milestone, keyCount, recordCount, reached = [] }) {
  // An erasure that only follows another has no keys of its own.
  const subject = keyCount === 0 ? "the copies of erased jobs" : formatNumberOf(keyCount, "key");
  const start = `Started ${formatInstant(startedAtMs)} for ${subject}.`;
  if (milestone !== "started" && recordCount === 0 && reached.length === 0) return `${start} No record matched.`;
  const count = `${formatNumberOf(recordCount, "record")} erased${milestone === "started" ? " so far" : ""}.`;
  const copies = reached.length === 0 ? "" : ` Also reached: ${reached.join(", ")}.`;
  return `${start} ${count}${copies} ${MEANINGS[milestone] ?? ""}`;
}

function describeStage({ stage, note, isFailing }) {
  if (isFailing) return `The stage "${stage}" is failing, and will be tried again: ${note}`;
  return note === "" ? `Stage "${stage}"` : `Stage "${stage}": ${note}`;
}
