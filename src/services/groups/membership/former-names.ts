/**
 * A group's *former names* are the streams and topics that its members have subscribed to, each with the time at which the last such
 * member left. Two cron jobs may share a group id and read one topic each. Until they have committed, only these names tell a queue
 * to keep the records of both topics. They are not among the group's streams in its description or its listing.
 *
 * Changes are stored with the group's next record, and so cost no write.
 */
import { GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import { MIB } from "../../../lib/units.ts";
import type { GroupRecord } from "../core/record-format.ts";
import type { StoredSides } from "./protocol-change.ts";

/** Beyond this size, or `GROUP_UNITS_MAX` names, the oldest names are dropped. */
const NAMES_BYTES_MAX = MIB;

export class FormerNames {
  /** The cluster's time by name, oldest first. A name stays here when a member subscribes to it again. */
  readonly #leftAtMs = new Map<string, number>();
  readonly #unsaved = new Set<string>();
  #subscribed: ReadonlySet<string> = new Set();
  #namesBytes = 0;

  /** Returns when each name was last subscribed to. That is `nowMs` for the names of the last `follow`. */
  lastSubscribedAt(nowMs: number): Map<string, number> {
    const times = new Map(this.#leftAtMs);
    for (const name of this.#subscribed) times.set(name, nowMs);
    return times;
  }

  has(name: string): boolean {
    return this.#leftAtMs.has(name);
  }

  apply({ formerNames = [] }: GroupRecord): void {
    for (const [name, leftAtMs] of formerNames) {
      if (leftAtMs === null) this.#remove(name);
      else this.#add(name, leftAtMs);
    }
  }

  /** Call it after the stored records are applied. Those of an older node have no former names, but the last member's subscription. */
  finishLoad({ membership, classic }: StoredSides, lastWrittenAtMs: number): void {
    const members = [...membership.members, ...classic.members];
    const ofLastMember = members.length > 0 ? [] : (membership.lastSubscription ?? classic.lastSubscription ?? []);
    for (const name of ofLastMember) if (!this.#leftAtMs.has(name)) this.#noteLeft(name, lastWrittenAtMs);
    const explicit = membership.members.flatMap(({ kafka }) => kafka?.names ?? []);
    const matches = Object.values(membership.matches ?? {}).flat();
    this.#subscribed = new Set([...members.flatMap(({ subscription }) => subscription), ...explicit, ...matches]);
  }

  /** Takes the names that the members subscribe to now. Those that have gone since the last call become former names. */
  follow(subscribed: ReadonlySet<string>, nowMs: number): void {
    for (const name of this.#subscribed) if (!subscribed.has(name)) this.#noteLeft(name, Math.floor(nowMs));
    this.#subscribed = subscribed;
  }

  forget(names: ReadonlySet<string>): void {
    for (const name of names) if (this.#remove(name)) this.#unsaved.add(name);
  }

  /** Returns the record with the changes that are not stored yet. The caller must write it. */
  addChangesTo(record: GroupRecord): GroupRecord {
    if (this.#unsaved.size === 0) return record;
    const formerNames = Array.from(this.#unsaved, (name) => [name, this.#leftAtMs.get(name) ?? null] as const);
    this.#unsaved.clear();
    return { ...record, formerNames };
  }

  snapshot(): GroupRecord {
    return this.#leftAtMs.size > 0 ? { formerNames: [...this.#leftAtMs] } : {};
  }

  #noteLeft(name: string, leftAtMs: number): void {
    this.#add(name, leftAtMs);
    this.#unsaved.add(name);
  }

  #add(name: string, leftAtMs: number): void {
    this.#remove(name);
    this.#leftAtMs.set(name, leftAtMs);
    this.#namesBytes += Buffer.byteLength(name);
    for (const oldest of this.#leftAtMs.keys()) {
      if (this.#leftAtMs.size <= GROUP_UNITS_MAX && this.#namesBytes <= NAMES_BYTES_MAX) return;
      this.#remove(oldest);
    }
  }

  /** Returns whether it was a former name. */
  #remove(name: string): boolean {
    if (!this.#leftAtMs.delete(name)) return false;
    this.#unsaved.delete(name);
    this.#namesBytes -= Buffer.byteLength(name);
    return true;
  }
}
