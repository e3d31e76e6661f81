/** The dialog that creates a queue. An empty field has the server's default. */
import { openDialog, showToast } from "../../dialogs.js";
import { checkboxRow, element, field, textInput } from "../../dom.js";
import { queueHref } from "../../routes.js";
import { typedCount } from "../../typed-values.js";
import { createQueue } from "../api.js";

export function openCreateQueueDialog(navigate) {
  const name = textInput("emails");
  const source = textInput();
  const attempts = element("input", { type: "text", inputmode: "numeric" });
  const lease = element("input", { type: "number", min: "1", max: String(12 * 3600), step: "any" });
  const ordered = element("input", { type: "checkbox" });
  const submit = async ({ isInDoubt }) => {
    const queue = name.value.trim();
    const attemptsMax = typedCount(attempts);
    if (attemptsMax === 0) throw new Error("Attempts: enter at least 1, or nothing for the default.");
    const isNew = await createQueue(queue, {
      ...(source.value.trim() !== "" && { source: source.value.trim().replace(/^\/?/, "/") }),
      ...(attemptsMax !== null && { attemptsMax }),
      ...(lease.value !== "" && { leaseMs: Math.round(1000 * lease.valueAsNumber) }),
      ...(ordered.checked && { ordered: true }),
    });
    if (isNew) showToast(`Created ${queue}`);
    else showToast(isInDoubt ? `${queue} exists, with these settings` : `${queue} exists already, and was not changed`);
    navigate(queueHref(queue));
  };
  const content = [
    field("Name", name),
    field("Source (optional)", source, "The stream or topic whose records are the jobs. By default it has the queue's name."),
    field("Attempts (optional)", attempts, "A job becomes a dead letter after this many have failed."),
    field("Lease in seconds (optional)", lease, "A job is delivered again if its worker is silent for this long."),
    checkboxRow(ordered, "Run the jobs of each key in order, one at a time"),
  ];
  openDialog({ title: "Create a queue", content, submitLabel: "Create", isReady: () => name.value.trim() !== "", submit });
}
