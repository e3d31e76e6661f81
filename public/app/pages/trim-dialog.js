/** The dialog that trims a stream, or one segment of a topic. It counts the records that the typed offset would remove. */
import { confirmByName, showToast } from "../dialogs.js";
import { element, field, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { headOfStream, trimStream } from "../streams-api.js";
import { typedCount } from "../typed-values.js";
import { trimWarnings } from "./removal-warnings.js";

export function openTrimDialog(name, stream) {
  const { segment, noun } = stream;
  confirmTrim({ name, stream, noun, title: `Trim this ${noun}`, segmentOf: () => segment });
}

/** `segmentOf` returns null for a plain stream. `segmentField` lets the user choose it. */
export function confirmTrim({ name, stream, noun, title, segmentOf, segmentField = null }) {
  const offset = element("input", { type: "text", inputmode: "numeric", autocomplete: "off" });
  const range = element("span");
  const effect = element("p", { class: "trim-effect", role: "status" });
  let head = null;
  const showEffect = () => {
    try {
      const first = typedCount(offset);
      setText(effect, head === null || first === null ? "" : describeTrim(head, first));
    } catch (error) {
      setText(effect, error.message);
    }
    effect.hidden = effect.textContent === "";
  };
  const readOffsets = async () => {
    const segment = segmentOf();
    head = null;
    setText(range, "Reading its offsets…");
    showEffect();
    const [{ value = null, reason }] = await Promise.allSettled([headOfStream(name, segment)]);
    if (segmentOf() !== segment) return;
    head = value;
    setText(range, head === null ? errorMessage(reason) : describeOffsets(head));
    showEffect();
  };
  offset.addEventListener("input", showEffect);
  segmentField?.addEventListener("change", readOffsets);
  void readOffsets();
  const isTopic = segmentOf() !== null;
  confirmByName({
    title,
    name,
    noun: isTopic ? "topic" : "stream",
    consequence: `The records before this offset are removed from the ${noun}, which cannot be undone.`,
    fields: [segmentField, field("First offset to keep", offset, range), effect, ...trimWarnings(name, { isTopic })],
    submitLabel: "Trim permanently",
    isReady: () => offset.value.trim() !== "",
    submit: async () => {
      const segment = segmentOf();
      const first = await trimWithinRecords(name, segment, typedCount(offset));
      showToast(`The first offset of ${isTopic ? `${noun} ${segment}` : name} is ${formatCount(first)}`);
      await stream.refreshAll();
    },
  });
}

function describeOffsets({ startOffset, nextOffset }) {
  return `From ${formatCount(startOffset)} to ${formatCount(nextOffset)}, the offset of the next record`;
}

function describeTrim({ startOffset, nextOffset, isCompact, isThinned }, first) {
  if (first > nextOffset) return `${formatCount(first)} is beyond the end.`;
  if (first <= startOffset) return "This removes no record.";
  const bound = isCompact || isThinned ? "up to " : "";
  const kept = first === nextOffset ? "none" : `${bound}${formatCount(nextOffset - first)}`;
  return `This removes ${bound}${formatNumberOf(first - startOffset, "record")}, and keeps ${kept}.`;
}

/** The server takes an offset beyond the end for the end, so one digit too many would delete every record. */
async function trimWithinRecords(name, segment, offset) {
  const { nextOffset } = await headOfStream(name, segment);
  if (offset > nextOffset) {
    throw new Error(
      `The offset ${formatCount(offset)} is beyond the end, so nothing was deleted. To delete all records, enter ${formatCount(nextOffset)}.`,
    );
  }
  return trimStream(name, segment, offset);
}
