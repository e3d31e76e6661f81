/** Dialogs for the irreversible actions: close, trim and delete. Each requires typing the stream's name. */
import { confirmByName, showToast } from "../dialogs.js";
import { element, field } from "../dom.js";
import { formatCount } from "../format.js";
import { parseOffset, streamsHref } from "../routes.js";
import { closeStream, deleteStream, trimStream } from "../streams-api.js";

export function openCloseDialog(name, stream) {
  confirmByName({
    title: "Close this stream",
    name,
    consequence: "No more records can be appended. Existing records stay readable. A closed stream cannot be reopened.",
    submitLabel: "Close permanently",
    submit: async () => {
      await closeStream(name);
      showToast(`Closed ${name}`);
      await stream.refreshAll();
    },
  });
}

export function openTrimDialog(name, stream) {
  const offset = element("input", { type: "text", inputmode: "numeric", autocomplete: "off" });
  offset.value = String(stream.head.startOffset);
  const { startOffset, nextOffset } = stream.head;
  confirmByName({
    title: "Trim this stream",
    name,
    consequence: "All records before this offset are permanently deleted.",
    fields: [
      field(
        "First offset to keep",
        offset,
        `From ${formatCount(startOffset)} to ${formatCount(nextOffset)}, the offset of the next record`,
      ),
    ],
    submitLabel: "Trim",
    isReady: () => parseOffset(offset.value) !== null,
    submit: async () => {
      const first = await trimStream(name, parseOffset(offset.value));
      showToast(`The first offset of ${name} is ${formatCount(first)}`);
      await stream.refreshAll();
    },
  });
}

export function openDeleteDialog(name, navigate) {
  confirmByName({
    title: "Delete this stream",
    name,
    consequence: "The stream and all its records are permanently deleted. Its name can be reused immediately.",
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteStream(name);
      showToast(`Deleted ${name}`);
      navigate(streamsHref());
    },
  });
}
