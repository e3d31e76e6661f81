/** Dialogs for the irreversible actions: close, trim and delete. Each requires typing the stream's name. */
import { confirmByName, showToast } from "../dialogs.js";
import { element, field } from "../dom.js";
import { formatCount } from "../format.js";
import { parseOffset, streamsHref } from "../routes.js";
import { closeStream, deleteStream, headOfStream, trimStream } from "../streams-api.js";
import { closingWarning, exportWarning, queueWarning } from "./removal-warnings.js";

export function openCloseDialog(name, stream, noun = "stream") {
  confirmByName({
    title: `Close this ${noun}`,
    name,
    noun,
    consequence: `No more records can be appended. Existing records stay readable. A closed ${noun} cannot be reopened.`,
    fields: [closingWarning(name)],
    submitLabel: "Close permanently",
    submit: async () => {
      await closeStream(name);
      showToast(`Closed ${name}`);
      await stream.refreshAll();
    },
  });
}

export function openTrimDialog(name, stream) {
  const { segment, noun } = stream;
  const offset = element("input", { type: "text", inputmode: "numeric", autocomplete: "off" });
  offset.value = String(stream.head.startOffset);
  const { startOffset, nextOffset } = stream.head;
  confirmByName({
    title: `Trim this ${noun}`,
    name,
    noun: segment === null ? "stream" : "topic",
    consequence: "All records before this offset are permanently deleted.",
    fields: [
      field(
        "First offset to keep",
        offset,
        `From ${formatCount(startOffset)} to ${formatCount(nextOffset)}, the offset of the next record`,
      ),
      queueWarning(name),
    ],
    submitLabel: "Trim permanently",
    isReady: () => parseOffset(offset.value) !== null,
    submit: async () => {
      const first = await trimWithinRecords(name, segment, parseOffset(offset.value));
      showToast(`The first offset of ${segment === null ? name : `${noun} ${segment}`} is ${formatCount(first)}`);
      await stream.refreshAll();
    },
  });
}

/** The server takes an offset beyond the end for the end, so one digit too many would delete every record. */
export async function trimWithinRecords(name, segment, offset) {
  const { nextOffset } = await headOfStream(name, segment);
  if (offset > nextOffset) {
    throw new Error(
      `The offset ${formatCount(offset)} is beyond the end, so nothing was deleted. To delete all records, enter ${nextOffset}.`,
    );
  }
  return trimStream(name, segment, offset);
}

export function openDeleteDialog(name, navigate, noun = "stream") {
  confirmByName({
    title: `Delete this ${noun}`,
    name,
    noun,
    consequence: `The ${noun} and all its records are permanently deleted. Its name can be reused immediately.`,
    fields: [queueWarning(name), exportWarning(name)],
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteStream(name);
      showToast(`Deleted ${name}`);
      navigate(streamsHref());
    },
  });
}
