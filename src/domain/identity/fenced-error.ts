/** The error that stops a fenced process. It says what happened, which process took over, and what to do. */
import { type ErrorDetails, PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "./registration.ts";

/** A node that is taken over can no longer write the segments again that such a standby lacks. */
export const TAKEOVER_ASSURANCE = "Acknowledged data is safe, unless Postgres has just failed over to an asynchronous standby";

const SAME_ID_REMEDY = "leave this process stopped; if it is meant to be a different node, start it with its own --node-id";
const DEFAULT_REMEDY = "restart this node, but leave it stopped if a second process uses its --node-id or pico restore has replaced it";

/** `evidence` says how the fence was detected. `by` is the registration that fenced this one, or null if unknown. */
export function fencedError(self: RegistrationName, by: RegistrationName | null, evidence: string, details: ErrorDetails = {}): PicoError {
  const isSameId = by?.nodeId === self.nodeId;
  const successor = by === null ? "another process" : isSameId ? `a newer process of node ${by.nodeId}` : `node ${by.nodeId}`;
  const name = by === null ? "" : ` (${formatRegistration(by)})`;
  const message =
    `${successor}${name} has taken over from ${formatRegistration(self)}, which is fenced and will stop: ${evidence}. ` +
    `${TAKEOVER_ASSURANCE}. Remedy: ${isSameId ? SAME_ID_REMEDY : DEFAULT_REMEDY}`;
  return new PicoError("fenced_node", message, { ...details, by: by === null ? null : formatRegistration(by) });
}
