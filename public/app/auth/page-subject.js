/** Which stream, queue, group or subscription a page is about, and what the node says that the token may do with it. */
import { RequestError, sendForJson } from "../requests.js";
import { encodeQuery } from "../routes.js";
import { permissions } from "./permissions.js";

/** The subject whose refusals are being requested, as JSON, or null. */
let loadingKey = null;

/** Returns `{ kind, name }`, or null for a page about no single object. */
export function subjectOf(route) {
  if (route.page === "subscription") return { kind: "root", name: route.root };
  return ["stream", "queue", "group"].includes(route.page) ? { kind: route.page, name: route.name } : null;
}

/** Calls `onKnown` once `permissions` is about the subject. If the node does not respond, the caller must ask again later. */
export async function loadRefusalsOf(subject, onKnown) {
  const { generation } = permissions;
  const key = JSON.stringify([generation, subject]);
  if (loadingKey === key) return;
  loadingKey = key;
  const refusals = await requestRefusals(subject);
  if (loadingKey !== key) return;
  loadingKey = null;
  if (refusals === null || permissions.generation !== generation) return;
  permissions.learnSubject(subject, refusals);
  onKnown();
}

/** Returns null after a failure that may pass. */
async function requestRefusals(subject) {
  try {
    return (await sendForJson(`/admin/refusals${encodeQuery(subject)}`)).value.refusals;
  } catch (error) {
    // The name is invalid, which the page's own requests will report.
    const isFinal = error instanceof RequestError && error.status < 500 && error.status !== 429;
    return isFinal ? {} : null;
  }
}
