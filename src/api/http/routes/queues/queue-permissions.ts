/** The permissions that the routes of queues declare. The service checks the queue's name and streams, once it knows them. */
import { requireConsume, requireViewOfConsumers } from "../../../../services/auth/grant.ts";
import { type QueueAction, requireAction } from "../../../../services/queues/definitions/queue-access.ts";
import type { Check } from "../../access/permissions.ts";

const actionsByCheck = new WeakMap<Check, QueueAction>([
  [requireConsume, "consume"],
  [requireViewOfConsumers, "view"],
]);

/** Needs the operations of the action. */
export function onQueue(action: QueueAction): Check {
  return atLeast(action, (grant) => requireAction(grant, action));
}

/** For a route whose requests differ in their action. Each of them needs the operations of this one. */
export function atLeast(action: QueueAction, check: Check): Check {
  actionsByCheck.set(check, action);
  return check;
}

/** Returns the action that a route with this permission takes on its queue, or null if the permission does not concern a queue. */
export function queueActionOf(check: Check): QueueAction | null {
  return actionsByCheck.get(check) ?? null;
}
