/**
 * Holds all registrations, and resolves which one currently owns the streams that each of them acquired.
 *
 * An `end` command with a successor moves the victim's streams without touching them: each stream still names the registration
 * that acquired it, and the table follows the chain of successors from there. Every restart adds a link, so lookups use path
 * compression. The shortcuts are derived from the entries and are never stored.
 *
 * Invariant: the successor of an ended registration never changes, so a shortcut stays valid even if its target ends later.
 *
 * Known limit: ended registrations are never pruned.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import type { RegistrationEntry } from "../state/entries.ts";

interface Slot {
  readonly name: RegistrationName;
  /** Null while loading, for a registration that is referenced before its own row is read. */
  entry: RegistrationEntry | null;
  /** The successor or a later link in the chain. Null at the end of the chain. */
  next: Slot | null;
  /** The latest end time among the registrations from this one up to, but excluding, `next`. */
  endedAtMs: number;
}

/** The result of following a chain of successors. */
export interface ChainEnd {
  /** The last registration in the chain: live, fenced, or ended without a successor. */
  readonly last: RegistrationEntry;
  /** The latest end time of any registration in the chain, or null if none has ended. */
  readonly endedAtMs: number | null;
}

export class RegistrationTable {
  /** Nested by node id and epoch, so that a lookup does not build a key string. */
  readonly #slots = new Map<number, Map<number, Slot>>();
  /** Keyed by interned name. */
  readonly #unended = new Map<RegistrationName, RegistrationEntry>();

  get(name: RegistrationName): RegistrationEntry | null {
    return this.#slots.get(name.nodeId)?.get(name.nodeEpoch)?.entry ?? null;
  }

  *all(): Generator<RegistrationEntry> {
    for (const epochs of this.#slots.values()) {
      for (const slot of epochs.values()) if (slot.entry !== null) yield slot.entry;
    }
  }

  unended(): Iterable<RegistrationEntry> {
    return this.#unended.values();
  }

  /** The registrations of one node id, in the order in which they were added. */
  *ofNode(nodeId: number): Generator<RegistrationEntry> {
    for (const slot of this.#slots.get(nodeId)?.values() ?? []) if (slot.entry !== null) yield slot.entry;
  }

  put(entry: RegistrationEntry): void {
    const slot = this.#slotOf(entry.name);
    slot.entry = entry;
    if (entry.state === "ended") this.#unended.delete(slot.name);
    else this.#unended.set(slot.name, entry);
    if (entry.state === "ended" && entry.successor !== null && slot.next === null) {
      slot.next = this.#slotOf(entry.successor);
      slot.endedAtMs = entry.endedAtMs ?? 0;
    }
  }

  /** Returns one shared name object per registration, so that a million streams do not hold a million copies. */
  intern(name: RegistrationName): RegistrationName {
    return this.#slotOf(name).name;
  }

  /** Follows the successors from `name`. Returns null for an unknown registration. */
  chainEnd(name: RegistrationName): ChainEnd | null {
    const start = this.#slots.get(name.nodeId)?.get(name.nodeEpoch);
    if (start === undefined || start.entry === null) return null;
    const last = start.next === null ? start : shorten(start);
    assert(last.entry !== null, "a successor is a known registration");
    const ownEnd = last.entry.endedAtMs;
    if (last === start) return { last: last.entry, endedAtMs: ownEnd };
    return { last: last.entry, endedAtMs: Math.max(start.endedAtMs, ownEnd ?? 0) };
  }

  #slotOf(name: RegistrationName): Slot {
    let epochs = this.#slots.get(name.nodeId);
    if (epochs === undefined) {
      epochs = new Map();
      this.#slots.set(name.nodeId, epochs);
    }
    let slot = epochs.get(name.nodeEpoch);
    if (slot === undefined) {
      slot = { name, entry: null, next: null, endedAtMs: 0 };
      epochs.set(name.nodeEpoch, slot);
    }
    return slot;
  }
}

/** Path compression: points every slot from `start` at the last slot of the chain, and returns that slot. */
function shorten(start: Slot): Slot {
  const path: Slot[] = [];
  let last = start;
  while (last.next !== null) {
    path.push(last);
    last = last.next;
  }
  let endedAtMs = 0;
  for (const slot of path.reverse()) {
    endedAtMs = Math.max(endedAtMs, slot.endedAtMs);
    slot.endedAtMs = endedAtMs;
    slot.next = last;
  }
  return last;
}
