/** Looks up the parent of a child job, for the child's page and before its redrive. */
import { errorMessage, RequestError, UnreachableError } from "../../requests.js";
import { findJobOrAbsence, listCallsOfChild } from "../api.js";
import { parseRef } from "../refs.js";
import { findQueueOf } from "./job-location.js";
import { describeLateRedrive } from "./late-redrive.js";

const MOVES_MAX = 5;

/** Returns `{ poll(ref), current() }`, and calls `render` after each lookup. The parent is null until it is known. */
export function makeParentLookup(childQueue, render, signal) {
  let queue = childQueue;
  let parent = null;
  let isLoading = false;
  let isSettled = false;
  const poll = async (ref = "") => {
    if (isLoading || isSettled || parseRef(ref) === null) return;
    isLoading = true;
    const [{ value: found, reason }] = await Promise.allSettled([findParent(ref, queue, signal)]);
    isLoading = false;
    queue = found?.queue ?? queue;
    parent = found?.parent ?? null;
    // If the parent's queue was not found, each further poll would list all queues again.
    const mayRecover = reason instanceof UnreachableError || (reason instanceof RequestError && reason.status >= 429);
    isSettled = parent === null ? !mayRecover : parent.state === "done";
    render();
  };
  return { poll, current: () => parent };
}

/** Returns why a redrive of this dead letter may come too late for its parent, or null if nothing suggests that. */
export async function findLateRedriveReason(name, child) {
  if (parseRef(child.parent ?? "") === null) return null;
  try {
    const { queue, parent } = await findParent(child.parent, name);
    const calls = parent.state === "done" ? [] : await listCallsOfChild(queue, parent.ref, child.ref);
    return describeLateRedrive(parent, calls);
  } catch (error) {
    return `Its parent may have ended, or gone on without it. That could not be checked: ${errorMessage(error)}`;
  }
}

/** A child has its parent's first reference, so this follows the redrives that have moved the parent. */
async function findParent(firstRef, likelyQueue, signal) {
  let queue = likelyQueue;
  let ref = firstRef;
  for (let moves = 0; ; moves += 1) {
    queue = await findQueueOf(ref, queue, signal);
    const parent = await findJobOrAbsence(queue, ref, signal);
    if (parent.movedTo === undefined || moves === MOVES_MAX) return { queue, parent };
    ref = parent.movedTo;
  }
}
