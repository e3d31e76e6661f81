/**
 * Checks that a payload is in the store for as long as a record that refers to it can be read or is yet to be exported. That is
 * worked out from the reference state's trim points, watermarks and forks, independently of the server's retained ranges.
 */
import { firstNeededOffset } from "../../../src/metadata/state/file-export.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../src/metadata/state/payload-key.ts";
import type { SimBucket } from "../backends/sim-bucket.ts";
import { CLUSTER_ID } from "../cluster/cluster.ts";
import type { World } from "../world/world.ts";
import type { LogChecker } from "./log-checker.ts";

/** A record that a client knows to refer to a payload. */
export interface Reference {
  readonly streamId: number;
  readonly offset: number;
}

export class PayloadChecker {
  readonly #references = new Map<string, Reference[]>();
  /** The key that each record refers to, by stream id and offset. */
  readonly #keys = new Map<string, string>();
  /** Keys that were created after their period was closed. A sweep may have missed them. */
  readonly #late = new Set<string>();

  constructor(
    private readonly world: World,
    private readonly bucket: SimBucket,
    private readonly checker: LogChecker,
  ) {
    checker.store.payloads = this;
  }

  noteCreate(key: string): void {
    if (this.#isClosed(key)) this.#late.add(key);
  }

  checkDelete(key: string): void {
    this.world.check(this.#isClosed(key), () => `${key} was deleted, but its period is open`);
    for (const reference of this.#references.get(key) ?? []) {
      const reader = this.#readerOf(reference);
      this.world.check(reader === null, () => `${key} was deleted, but ${reader} refers to it at offset ${reference.offset}`);
    }
    this.world.trace.count(this.#references.has(key) ? "payload swept after its record" : "payload swept without a record");
  }

  /** Call it for each acknowledged, read or exported reference. */
  sawReference(key: string, reference: Reference): void {
    const position = `offset ${reference.offset} of stream ${reference.streamId}`;
    const known = this.#keys.get(position) ?? key;
    this.world.check(known === key, () => `${position} refers to ${key}, but referred to ${known}`);
    this.#keys.set(position, key);
    this.#references.set(key, [...(this.#references.get(key) ?? []), reference]);
    const reader = this.bucket.peek(key) === null ? this.#readerOf(reference) : null;
    this.world.check(reader === null, () => `${reader} refers to ${key} at offset ${reference.offset}, which is not in the store`);
  }

  /** The payloads in the store that a sweep cannot have missed. */
  stored(): readonly string[] {
    return this.bucket.keys().filter((key) => key.startsWith(payloadsPrefix(CLUSTER_ID)) && !this.#late.has(key));
  }

  #isClosed(key: string): boolean {
    const name = parsePayloadKey(CLUSTER_ID, key);
    if (name === null) throw this.world.failed(`${key} is not the key of a payload`);
    return name.period < (this.checker.state.payloadScope(name.scopeId)?.closedBelow ?? Number.POSITIVE_INFINITY);
  }

  /** Returns the name of a stream that still needs the record, or null if there is none. */
  #readerOf({ streamId, offset }: Reference): string | null {
    const { state } = this.checker;
    const entry = state.streamById(streamId);
    if (entry === null) return null;
    if (!entry.isDeleted && firstNeededOffset(entry) <= offset) return entry.name;
    for (const fork of state.forksOf(streamId)) {
      const reader = offset < (fork.fork?.offset ?? 0) ? this.#readerOf({ streamId: fork.streamId, offset }) : null;
      if (reader !== null) return reader;
    }
    return null;
  }
}
