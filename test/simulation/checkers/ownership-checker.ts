/**
 * Checks that no two registrations serve a stream at the same time.
 *
 * A previous owner may keep serving until another registration acquires the stream or starts to serve it as the successor. It
 * may still respond to requests that arrived before then: an ack reports what is durable regardless of the current owner, and a
 * multi-page read shows the stream as of its start, which the model checks against what the client knew at that time. A
 * response to a request that arrived later means that the stream has two owners.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../../src/domain/identity/registration.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { isHiddenStream } from "../scenario/hidden-streams.ts";
import type { World } from "../world/world.ts";
import type { LogChecker } from "./log-checker.ts";

export interface ServedResponse {
  readonly by: RegistrationName;
  readonly what: string;
  readonly name: string;
  /** True time at which the request reached the process. */
  readonly arrivedMs: number;
}

/** Operations that need no ownership. What a transaction writes can be refused by its coordinator, through any node. */
const OWNERLESS_OPERATIONS: ReadonlySet<string> = new Set(["list", "transactional produce", "transactional offset commit"]);

/** A later incarnation on the same disk may serve its predecessor's streams before ending it, because the lock proves that it is dead. */
function isSuccessorByLock({ name, wal }: RegistrationEntry, by: RegistrationName): boolean {
  return wal.kind === "local" && name.nodeId === by.nodeId && name.nodeEpoch < by.nodeEpoch;
}

interface Server {
  readonly name: RegistrationName;
  /** True time at which the registration acquired the stream or first served it. */
  readonly sinceMs: number;
}

export class OwnershipChecker {
  /** The registration that most recently began to serve each stream, by stream id. */
  readonly #servers = new Map<number, Server>();

  constructor(
    private readonly world: World,
    private readonly checker: LogChecker,
  ) {
    checker.onAcquired = (streamId, by) => this.#begin(streamId, by);
  }

  /** Called for each successful response. */
  note(response: ServedResponse): void {
    const { what, name, arrivedMs } = response;
    if (OWNERLESS_OPERATIONS.has(what)) return;
    const hidden = isHiddenStream(name) ? this.checker.state.streamByName(name) : null;
    if (hidden !== null) this.noteStream(hidden.streamId, response);
    const incarnation = this.checker.incarnationsOf(name).at(-1);
    // Skip the check unless it is certain which incarnation of the stream the response is about.
    if (incarnation === undefined || incarnation.removedMs !== null || incarnation.createdMs >= arrivedMs) return;
    this.noteStream(incarnation.streamId, response);
  }

  /** Like `note`, if it is known which stream the response is about. */
  noteStream(streamId: number, { by, what, name, arrivedMs }: ServedResponse): void {
    const entry = this.checker.state.streamById(streamId);
    const owner = entry === null ? null : this.checker.state.ownerOf(entry);
    const server = this.#servers.get(streamId);
    const isOwner = owner !== null && (sameRegistration(owner.owner.name, by) || isSuccessorByLock(owner.owner, by));
    if (server === undefined || sameRegistration(server.name, by) || isOwner || this.#isSuccessorOf(server.name, by)) {
      this.#begin(streamId, by);
      return;
    }
    const isLate = arrivedMs <= server.sinceMs;
    if (isLate) this.world.trace.count("late response from a previous owner");
    this.world.check(
      isLate,
      () =>
        `${what} of ${name} (id ${streamId}) was served by ${formatRegistration(by)}, but ${formatRegistration(server.name)} has served it since ${server.sinceMs}`,
    );
  }

  /**
   * Follows the whole chain of successors, including those that never served. A successor may release the stream, or end,
   * before its first response leaves.
   */
  #isSuccessorOf(name: RegistrationName, by: RegistrationName): boolean {
    let successor = this.checker.state.registration(name)?.successor ?? null;
    while (successor !== null && !sameRegistration(successor, by))
      successor = this.checker.state.registration(successor)?.successor ?? null;
    return successor !== null;
  }

  #begin(streamId: number, name: RegistrationName): void {
    const server = this.#servers.get(streamId);
    if (server !== undefined && sameRegistration(server.name, name)) return;
    this.#servers.set(streamId, { name, sinceMs: this.world.nowMs });
    if (server !== undefined) this.world.trace.count("another registration serves");
  }
}
