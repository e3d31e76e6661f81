/** What the administration of topics needs from a token, and how a token's operations read as those of Kafka's ACLs. */

import type { Permission } from "../../../domain/auth/scope.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { type ChangeEffects, NO_EFFECTS } from "../../../services/streams/protection.ts";
import { CHANGE_PERMISSIONS, permissionsForChange } from "../../../services/streams/settings-rights.ts";
import { authorizeTopic } from "../partitions.ts";

/** Kafka's `AclOperation`. */
const OPERATIONS = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
};

export const DESCRIBE_PERMISSIONS: readonly Permission[] = ["head", "view"];

/**
 * For the ends of a partition, which the response to a Produce shows anyway, and for a group's offset in it. A consumer looks those up for
 * all of its topics together, and reads none if that fails for one. So, as in Kafka, only the Fetch of a topic that it may write fails.
 */
export const POSITION_PERMISSIONS: readonly Permission[] = [...DESCRIBE_PERMISSIONS, "append"];

/** The value of a field for authorized operations that the client did not ask for. */
export const OPERATIONS_OMITTED = -(2 ** 31);

/** For a change of configs or partitions. Call it before the topic is looked up, and again if the change turns out to have `effects`. */
export function authorizeChange(topic: string, grant: Grant | null, effects: ChangeEffects = NO_EFFECTS): void {
  for (const permission of permissionsForChange(effects)) authorizeTopic(topic, grant, permission);
}

/** `name` is absolute. */
export function topicOperations(grant: Grant | null, name: string): number {
  const allows = (permission: Permission) => grant?.allows(permission, name) ?? true;
  const mayChange = CHANGE_PERMISSIONS.every(allows);
  return bitsOf({
    read: allows("view"),
    write: allows("append"),
    create: allows("create"),
    delete: allows("delete"),
    alter: mayChange,
    describe: true,
    describeConfigs: DESCRIBE_PERMISSIONS.some(allows),
    alterConfigs: mayChange,
  });
}

export function clusterOperations(grant: Grant | null): number {
  const create = grant?.allowsUnder("create", "/") ?? true;
  return bitsOf({ create, describe: true, describeConfigs: true, idempotentWrite: grant?.allowsSomewhere("append") ?? true });
}

function bitsOf(allowed: Partial<Record<keyof typeof OPERATIONS, boolean>>): number {
  return Object.entries(OPERATIONS).reduce((bits, [name, bit]) => (allowed[name as keyof typeof OPERATIONS] ? bits | (1 << bit) : bits), 0);
}
