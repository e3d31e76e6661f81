/** What every request about a group goes through: its name, the client's token, the check for the coordinator, and its errors. */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import { GROUP_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { requireConsume, requireViewOfConsumers } from "../../../services/auth/grant.ts";
import { type GroupService, groupStreamName } from "../../../services/groups/core/group-service.ts";
import { GroupAccess, type GroupAction, isGroupName } from "../../../services/groups/group-access.ts";
import { kafkaRootOf } from "../../../wire/kafka-name.ts";
import type { Broker } from "../brokers.ts";
import { type ErrorOverrides, toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { KafkaError } from "../wire/errors.ts";

/**
 * A client that gets COORDINATOR_NOT_AVAILABLE finds the coordinator again and retries, which is safe for every request of a group.
 * COORDINATOR_LOAD_IN_PROGRESS would be fatal in the heartbeat of some clients.
 */
const GROUP_ERRORS: ErrorOverrides = {
  // The group was deleted during the request.
  not_found: "COORDINATOR_NOT_AVAILABLE",
  capacity_exceeded: "GROUP_MAX_SIZE_REACHED",
  fenced: "FENCED_INSTANCE_ID",
  inconsistent_protocol: "INCONSISTENT_GROUP_PROTOCOL",
  unauthenticated: "GROUP_AUTHORIZATION_FAILED",
  permission_denied: "GROUP_AUTHORIZATION_FAILED",
  fenced_node: "NOT_COORDINATOR",
  unavailable: "COORDINATOR_NOT_AVAILABLE",
  durability: "COORDINATOR_NOT_AVAILABLE",
  unknown_outcome: "COORDINATOR_NOT_AVAILABLE",
  storage_failed: "COORDINATOR_NOT_AVAILABLE",
  storage_full: "COORDINATOR_NOT_AVAILABLE",
  database_failed: "COORDINATOR_NOT_AVAILABLE",
};

export const DELETION_ERRORS: ErrorOverrides = { not_found: "GROUP_ID_NOT_FOUND", conflict: "NON_EMPTY_GROUP" };

export class GroupCall {
  readonly access: GroupAccess;
  /** Applies the token to the streams that a group has. */
  readonly groups: GroupService;
  /** Precedes each group id in its stored name. */
  readonly #root: string;

  constructor(
    readonly context: KafkaContext,
    readonly client: Call,
    private readonly action: GroupAction,
  ) {
    this.access = new GroupAccess(client.grant, action);
    this.groups = this.access.restrict(context.groups.forClient(client.signal));
    const namePrefix = client.grant?.namePrefix ?? null;
    this.#root = namePrefix === null ? "" : kafkaRootOf(namePrefix);
  }

  /** Throws unless the token may use the name. */
  storedNameOf(groupId: string): string {
    return this.access.groupName(this.#root + groupId);
  }

  /** The inverse of `storedNameOf`. */
  groupIdOf(group: string): string {
    return group.slice(this.#root.length);
  }

  /** Throws unless the token may use groups. */
  authorize(): void {
    const { grant } = this.client;
    if (grant === null) return;
    if (this.action === "view") requireViewOfConsumers(grant);
    else requireConsume(grant);
  }

  /** Returns the stored name of the group. Throws unless the client may use the group, and this node is its coordinator. */
  async open(groupId: string): Promise<string> {
    const { metadata, partitions } = this.context;
    this.authorize();
    const group = this.storedNameOf(groupId);
    if (!isGroupName(groupId)) {
      throw new KafkaError("INVALID_GROUP_ID", `a group id has 1 to ${GROUP_NAME_BYTES_MAX} bytes, and is not "." or ".."`);
    }
    const name = groupStreamName(group);
    if (metadata.view.streamByName(name) === null || !this.isCoordinator(group)) await refreshView(metadata);
    if (this.isCoordinator(group) && (await partitions.isLeader(name))) return group;
    throw new KafkaError("NOT_COORDINATOR", "this node is not the group's coordinator");
  }

  /** By this node's view. Null while the group's owner is being recovered. */
  coordinatorOf(group: string, known: readonly Broker[] = this.context.brokers.list()): Broker | null {
    return this.context.brokers.coordinatorOf(groupStreamName(group), known);
  }

  isCoordinator(group: string, known?: readonly Broker[]): boolean {
    const coordinator = this.coordinatorOf(group, known);
    return coordinator !== null && sameRegistration(coordinator.registration, this.context.metadata.registration);
  }

  errorCodeOf(error: unknown, overrides?: ErrorOverrides): number {
    return this.errorOf(error, overrides).errorCode;
  }

  errorOf(error: unknown, overrides?: ErrorOverrides): KafkaError {
    // Most responses of a group have no field for a message.
    if (isPicoError(error, "capacity_exceeded")) this.context.notices.warn("a Kafka group has reached a limit", { reason: error.message });
    return toKafkaError(this.context, error, { ...GROUP_ERRORS, ...overrides });
  }
}
