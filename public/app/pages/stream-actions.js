/** The dialogs that close and delete a stream or topic. Neither can be undone, so each requires typing its name. */
import { confirmByName, holdDialogFor, showToast } from "../dialogs.js";
import { element, setText } from "../dom.js";
import { formatBytes } from "../format.js";
import { errorMessage } from "../requests.js";
import { streamsHref } from "../routes.js";
import { closeStream, deleteStream } from "../streams-api.js";
import { previewRetention } from "../topic/api.js";
import { openProtectionNotice } from "./protection-notice.js";
import { formatRecords } from "./record-counts.js";
import { closingWarning, deleteWarnings } from "./removal-warnings.js";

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

export function openDeleteDialog(name, stream, navigate) {
  const { noun, head, totals } = stream;
  if (head?.isProtected) return openProtectionNotice(noun, "be deleted");
  const describe = (records) => `The ${noun} is deleted with ${records}, which cannot be undone.`;
  const consequence = element("span", {}, describe("all its records"));
  const showCount = (counted) => {
    const count = formatRecords(counted);
    setText(consequence, describe(counted.records > 0 && totals?.bytes ? `${count} (${formatBytes(totals.bytes)})` : count));
  };
  const showFailure = (error) => consequence.append(` They could not be counted: ${errorMessage(error)}`);
  void holdDialogFor(consequence, previewRetention(name).then(showCount, showFailure));
  confirmByName({
    title: `Delete this ${noun}`,
    name,
    noun,
    consequence,
    fields: deleteWarnings(name, { isTopic: noun === "topic" }),
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteStream(name);
      showToast(`Deleted ${name}`);
      navigate(streamsHref());
    },
  });
}
