/** The dialog that trims a stream, or one segment of a topic. It counts the records that the typed offset would remove. */
import { confirmByName, holdDialogFor, showToast } from "../dialogs.js";
import { element, field, setText } from "../dom.js";
import { formatCount } from "../format.js";
import { errorMessage } from "../requests.js";
import { headOfStream, trimStream } from "../streams-api.js";
import { typedCount } from "../typed-values.js";
import { openProtectionNotice } from "./protection-notice.js";
import { countRanges, formatRecords } from "./record-counts.js";
import { trimWarnings } from "./removal-warnings.js";

/** A count may read records, so it waits until the user pauses. */
const COUNT_DELAY_MS = 200;

export function openTrimDialog(name, stream) {
  const { segment, noun } = stream;
  confirmTrim({ name, stream, noun, title: `Trim this ${noun}`, segmentOf: () => segment });
}

/** `segmentOf` returns null for a plain stream. `segmentField` lets the user choose it. */
export function confirmTrim({ name, stream, noun, title, segmentOf, segmentField = null }) {
  const isTopic = segmentOf() !== null;
  if (stream.head?.isProtected) return openProtectionNotice(isTopic ? "topic" : "stream", "be trimmed");
  const offset = element("input", { type: "text", inputmode: "numeric", autocomplete: "off" });
  const range = element("span");
  const effect = element("p", { class: "trim-effect", role: "status" });
  let head = null;
  let isReading = false;
  let counting = new AbortController();
  const showText = (text) => {
    setText(effect, text);
    effect.hidden = text === "";
  };
  const countEffect = async (signal) => {
    try {
      const first = typedCount(offset);
      if (head === null || first === null) return showText("");
      if (first > head.nextOffset) return showText(`${formatCount(first)} is beyond the end.`);
      showText("Counting the records…");
      await new Promise((resolve) => setTimeout(resolve, COUNT_DELAY_MS));
      signal.throwIfAborted();
      const text = await describeTrim({ name, segment: segmentOf(), head, first }, signal);
      if (!signal.aborted) showText(text);
    } catch (error) {
      if (!signal.aborted) showText(errorMessage(error));
    }
  };
  const showEffect = () => {
    counting.abort();
    counting = new AbortController();
    void holdDialogFor(effect, countEffect(counting.signal));
  };
  const showHead = (current) => {
    head = current;
    setText(range, describeOffsets(head));
    showEffect();
  };
  const setReading = (value) => {
    isReading = value;
    // The dialog checks whether it is ready after each input.
    effect.dispatchEvent(new Event("input", { bubbles: true }));
  };
  const readOffsets = async () => {
    const segment = segmentOf();
    head = null;
    setReading(true);
    setText(range, "Reading its offsets…");
    showEffect();
    const [{ value = null, reason }] = await Promise.allSettled([headOfStream(name, segment)]);
    if (segmentOf() !== segment) return;
    if (value === null) setText(range, errorMessage(reason));
    else showHead(value);
    setReading(false);
  };
  offset.addEventListener("input", showEffect);
  segmentField?.addEventListener("change", readOffsets);
  void readOffsets();
  const dialog = confirmByName({
    title,
    name,
    noun: isTopic ? "topic" : "stream",
    consequence: `The records before this offset are removed from the ${noun}, which cannot be undone.`,
    fields: [segmentField, field("First offset to keep", offset, range), effect, ...trimWarnings(name, { isTopic })],
    submitLabel: "Trim permanently",
    isReady: () => !isReading && offset.value.trim() !== "",
    submit: async () => {
      const segment = segmentOf();
      const wanted = typedCount(offset);
      const shown = head;
      const current = await headOfStream(name, segment);
      if (segmentOf() === segment) showHead(current);
      checkTrim(wanted, { shown, current });
      const first = await trimStream(name, segment, wanted);
      showToast(`The first offset of ${isTopic ? `${noun} ${segment}` : name} is ${formatCount(first)}`);
      await stream.refreshAll();
    },
  });
  dialog.addEventListener("close", () => counting.abort());
}

function describeOffsets({ startOffset, nextOffset }) {
  return `From ${formatCount(startOffset)} to ${formatCount(nextOffset)}, the offset of the next record`;
}

async function describeTrim({ name, segment, head, first }, signal) {
  const { startOffset, nextOffset } = head;
  if (first <= startOffset) return "This removes no record.";
  const count = (from, to) => countRanges(name, [{ segment, from, to }], signal);
  const [removed, kept] = await Promise.all([count(startOffset, first), count(first, nextOffset)]);
  const keptText = kept.records === 0 ? "none" : `${kept.isExact ? "" : "up to "}${formatCount(kept.records)}`;
  return `This removes ${removed.records === 0 ? "no record" : formatRecords(removed)}, and keeps ${keptText}.`;
}

function countRemoved({ startOffset, nextOffset }, first) {
  return first > nextOffset ? 0 : Math.max(0, first - startOffset);
}

/** Throws if the trim would remove more than the dialog has said. `shown` is null if it has not read the offsets. */
function checkTrim(first, { shown, current }) {
  // The server takes an offset beyond the end for the end, so one digit too many would delete every record.
  if (first > current.nextOffset) {
    const remedy = `To delete all records, enter ${formatCount(current.nextOffset)}.`;
    throw new Error(`The offset ${formatCount(first)} is beyond the end, so nothing was deleted. ${remedy}`);
  }
  if (countRemoved(current, first) > (shown === null ? 0 : countRemoved(shown, first))) {
    throw new Error("This would remove more records than were shown, so nothing was deleted. Check the new count, and confirm again.");
  }
}
