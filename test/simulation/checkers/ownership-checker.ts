/**
 * Who answered for a stream, and when: no two registrations serve it at one time.
 *
 * A registration that the log no longer names as the owner may go on answering until another one has acquired the
 * stream, or has begun to answer as the heir; not longer. What came in before may still be answered: an acknowledgement tells what is durable, whoever owns the stream by
 * now, and a read of many pages shows the stream as it was when it began, which the model holds against what its client knew
 * then. An answer to what came in only after another registration had begun is a second owner's.
 */
import { formatRegistration, type RegistrationName, sameRegistration } from "../../../src/lib/identity/registration.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import type { World } from "../world/world.ts";
import type { LogChecker } from "./log-checker.ts";

export interface ServedAnswer {
  readonly by: RegistrationName;
  readonly what: string;
  readonly name: string;
  /** True time at which the request reached the process. */
  readonly arrivedMs: number;
}

/** What needs no ownership. */
const ANYBODY: ReadonlySet<string> = new Set(["list"]);

/** A later life serves what an earlier one on the same disk left before that is ended: the lock proves the other's death. */
function isHeirByLock({ name, wal }: RegistrationEntry, by: RegistrationName): boolean {
  return wal.kind === "local" && name.nodeId === by.nodeId && name.nodeEpoch < by.nodeEpoch;
}

interface Server {
  readonly name: RegistrationName;
  /** True time at which it acquired the stream, or of its first answer. */
  readonly sinceMs: number;
}

export class OwnershipChecker {
  /** Who began last, by stream id. */
  readonly #servers = new Map<number, Server>();

  constructor(
    private readonly world: World,
    private readonly checker: LogChecker,
  ) {
    checker.onAcquired = (streamId, by) => this.#begin(streamId, by);
  }

  /** A process gives an answer that is no refusal. */
  note({ by, what, name, arrivedMs }: ServedAnswer): void {
    if (ANYBODY.has(what)) return;
    const life = this.checker.livesOf(name).at(-1);
    // Of which life the answer speaks must be certain.
    if (life === undefined || life.removedMs !== null || life.createdMs >= arrivedMs) return;
    const entry = this.checker.state.streamById(life.streamId);
    const owner = entry === null ? null : this.checker.state.ownerOf(entry);
    const server = this.#servers.get(life.streamId);
    const isOwner = owner !== null && (sameRegistration(owner.owner.name, by) || isHeirByLock(owner.owner, by));
    if (server === undefined || sameRegistration(server.name, by) || isOwner || this.#isHeirOf(server.name, by)) {
      this.#begin(life.streamId, by);
      return;
    }
    const isLate = arrivedMs <= server.sinceMs;
    if (isLate) this.world.trace.count("late answer of a former owner");
    this.world.check(
      isLate,
      () =>
        `${what} of ${life.name} (id ${life.streamId}) was answered by ${formatRegistration(by)}, and ${formatRegistration(server.name)} has served it since ${server.sinceMs}`,
    );
  }

  /** Also over lives between that never answered. It may have released what it inherited, or ended, before it answers for the first time. */
  #isHeirOf(name: RegistrationName, by: RegistrationName): boolean {
    let heir = this.checker.state.registration(name)?.successor ?? null;
    while (heir !== null && !sameRegistration(heir, by)) heir = this.checker.state.registration(heir)?.successor ?? null;
    return heir !== null;
  }

  #begin(streamId: number, name: RegistrationName): void {
    const server = this.#servers.get(streamId);
    if (server !== undefined && sameRegistration(server.name, name)) return;
    this.#servers.set(streamId, { name, sinceMs: this.world.nowMs });
    if (server !== undefined) this.world.trace.count("another registration serves");
  }
}
