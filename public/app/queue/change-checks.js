/**
 * The repeat of a change whose response was lost finds nothing left to do, just as if the job had moved on by itself. These lookups tell
 * the two apart.
 */
import { findJobOrAbsence } from "./api.js";

/** Whether the job has been cancelled, or its dead letter discarded. */
export async function isRemoved(name, { ref }) {
  const { outcome, replacedBy, movedTo } = await findJobOrAbsence(name, ref);
  return (outcome === "cancelled" || outcome === "dead") && replacedBy === undefined && movedTo === undefined;
}

/** For a job that no longer has its listed delay or dead letter. Whether it has left that to run. */
export async function hasGoneOn(name, { ref }) {
  const { state, outcome, movedTo } = await findJobOrAbsence(name, ref);
  return state !== "done" || outcome === "succeeded" || movedTo !== undefined;
}
