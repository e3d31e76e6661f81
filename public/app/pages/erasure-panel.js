/** The progress of the latest erasure and the copies that it has reached, on every tab of a stream, a topic or a queue. */
import { element, renderWhenChanged, setState, setText } from "../dom.js";
import { formatInstant, formatNumberOf } from "../format.js";
import { sendForJson } from "../requests.js";
import { encodeName } from "../routes.js";
import { pollSlowly } from "./slow-poll.js";

const MEANINGS = {
  started: "The records may still be readable.",
  unreadable: "No request returns the records, but their bytes may still be stored.",
  gone: "The bytes of the records are deleted.",
};

/**
 * Returns `{ root, follow(name) }`. The panel is hidden until it follows a stream or topic that has had an erasure. It calls `onErased` when
 * records that the page may be showing have been erased. A queue's copies may go later than the records, so with `showsCopies` it also calls
 * that once they are unreadable.
 */
export function makeErasurePanel({ feed, signal, title = "Latest erasure", showsCopies = false, onErased = () => {} }) {
  const milestone = element("span", { class: "tag" });
  const progress = element("p");
  const note = element("p");
  const reached = makePlaceList("Reached");
  const unreached = makePlaceList("Not reached");
  const root = element(
    "section",
    { class: "panel erasure-panel", "aria-label": title, hidden: true },
    element("h2", {}, `${title} `, milestone),
    progress,
    note,
    reached.node,
    unreached.node,
  );
  reached.node.open = true;

  const show = (erasure) => {
    root.hidden = erasure === null;
    if (erasure === null) return;
    setText(milestone, erasure.milestone);
    setState(milestone, erasure.milestone === "gone" ? "good" : "warn");
    setText(progress, describeProgress(erasure));
    setText(note, describeStage(erasure));
    note.className = erasure.isFailing ? "warning" : "hint";
    note.hidden = erasure.milestone === "gone";
    // Until the records are unreadable, the node has yet to learn what the queues have.
    const qualifier = erasure.milestone === "started" ? " so far" : "";
    reached.show(erasure.reached, qualifier);
    unreached.show(erasure.unreached, qualifier);
  };

  let followedName = null;
  let knownId = null;
  let wasUnderWay = false;
  const read = async () => {
    if (followedName === null) return;
    const { appliedId, latest } = (await sendForJson(`/pico/_sys/erased${encodeName(followedName)}`, { signal })).value;
    if (signal.aborted) return;
    show(latest);
    const isNew = knownId !== null && appliedId > knownId;
    knownId = Math.max(knownId ?? 0, appliedId);
    const isUnderWay = latest?.milestone === "started";
    const areCopiesGone = wasUnderWay && !isUnderWay;
    wasUnderWay = isUnderWay;
    if (isNew || (showsCopies && areCopiesGone)) onErased();
  };
  const readNow = pollSlowly(read, feed, signal);
  const follow = (name) => {
    if (name === followedName) return;
    followedName = name;
    void readNow();
  };
  return { root, follow };
}

function makePlaceList(label) {
  const summary = element("summary");
  const list = element("ul", { "aria-label": label });
  const node = element("details", { class: "fold" }, summary, list);
  const show = (places, qualifier) => {
    node.hidden = places.length === 0;
    setText(summary, `${label}${qualifier} (${places.length})`);
    renderWhenChanged(list, places, () => places.map((place) => element("li", {}, place)));
  };
  return { node, show };
}

function describeProgress({ startedAtMs, milestone, keyCount, recordCount, reached }) {
  // An erasure that only follows another has no keys of its own.
  const subject = keyCount === 0 ? "the copies of erased jobs" : formatNumberOf(keyCount, "key");
  const start = `Started ${formatInstant(startedAtMs)} for ${subject}.`;
  if (milestone !== "started" && recordCount === 0 && reached.length === 0) return `${start} No record matched.`;
  const count = `${formatNumberOf(recordCount, "record")} erased${milestone === "started" ? " so far" : ""}.`;
  return `${start} ${count} ${MEANINGS[milestone] ?? ""}`;
}

function describeStage({ stage, note, isFailing }) {
  if (isFailing) return `The stage "${stage}" is failing, and will be tried again: ${note}`;
  return note === "" ? `Stage "${stage}"` : `Stage "${stage}": ${note}`;
}
