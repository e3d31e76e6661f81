/** The question before a doubtful redrive, such as that of a child whose parent may no longer take its result. */
import { openDialog } from "../../dialogs.js";
import { element } from "../../dom.js";
import { nameOf } from "../job/job-facts.js";

const CONSEQUENCE =
  "A redrive still runs this child, with all its effects, even if its result is never used. " +
  "If the parent is dead too, you can rerun it instead, from the earliest step that it has undone, or else from this call.";

/** Returns no nodes if there is no reason. */
export function lateRedriveWarning(reason) {
  return reason === null ? [] : [element("p", { class: "warning" }, reason), element("p", {}, CONSEQUENCE)];
}

export function confirmRedrive(job, warnings, submit) {
  const title = `Redrive ${job.parent === undefined ? "job" : "child job"} ${nameOf(job)}`;
  openDialog({ title, content: warnings, submitLabel: "Redrive anyway", isDanger: true, submit });
}
