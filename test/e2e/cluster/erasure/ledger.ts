/**
 * What the writers have sent, and what has been erased. An erasure must remove the records of its keys that were acknowledged before its
 * request, and must keep those that were sent after its response. It may do either with those in between.
 */
import type { TopicRecord } from "../../../../src/client/index.ts";
import { markerOf } from "../../../support/marker-search.ts";
import type { MarkersByKey } from "./bucket-copy.ts";

interface SentRecord {
  readonly key: string;
  /** Its segment, sequence number and time. Null until it is acknowledged. */
  place: string | null;
  mayBeErased: boolean;
}

export class Ledger {
  /** By marker. */
  readonly #records = new Map<string, SentRecord>();
  /** The keys of the request that is waiting for its response. */
  #requestedKeys: readonly string[] = [];

  get recordCount(): number {
    return this.#records.size;
  }

  /** Returns the record's marker. */
  noteSent(key: string): string {
    const marker = markerOf(this.#records.size);
    this.#records.set(marker, { key, place: null, mayBeErased: this.#requestedKeys.includes(key) });
    return marker;
  }

  noteAcknowledged(marker: string, segment: number, seq: number, timestampMs: number): void {
    const record = this.#records.get(marker);
    if (record !== undefined) record.place = placeOf({ segment, seq, timestampMs });
  }

  /** Returns the markers of the records that the erasure must remove. `start` must resolve once it has started. */
  async noteErasure(keys: readonly string[], start: () => Promise<unknown>): Promise<string[]> {
    const records = [...this.#records].filter(([, { key }]) => keys.includes(key));
    const markers = records.filter(([, { place }]) => place !== null).map(([marker]) => marker);
    for (const [, record] of records) record.mayBeErased = true;
    this.#requestedKeys = keys;
    await start();
    this.#requestedKeys = [];
    return markers;
  }

  /** The markers of the acknowledged records that no erasure may have removed. */
  keptMarkers(): string[] {
    return [...this.#records].filter(([, { place, mayBeErased }]) => place !== null && !mayBeErased).map(([marker]) => marker);
  }

  /** Checks a read of the whole topic. `kept` must be from before the read. */
  findChanges(kept: readonly string[], read: readonly TopicRecord[]): string[] {
    const places = new Map(read.map((record) => [record.text(), placeOf(record)]));
    const problems = kept
      .filter((marker) => places.get(marker) !== this.#records.get(marker)?.place)
      .map((marker) => `${marker} was stored at ${this.#records.get(marker)?.place}, but is read at ${places.get(marker) ?? "no place"}`);
    // Each key has one writer, which waits for each acknowledgement, so its markers ascend.
    const lastMarkers = new Map<string, string>();
    for (const marker of read.map((record) => record.text())) {
      const record = this.#records.get(marker);
      if (record === undefined) problems.push(`nobody has sent ${marker}`);
      if (record === undefined || record.place === null) continue;
      const last = lastMarkers.get(record.key) ?? "";
      if (marker <= last) problems.push(`${marker} of ${record.key} is read after ${last}`);
      lastMarkers.set(record.key, marker);
    }
    return problems;
  }
}

export function findErased(erased: ReadonlySet<string>, found: MarkersByKey): string[] {
  return [...found].flatMap(([where, markers]) => [...markers.intersection(erased)].map((marker) => `${where} has ${marker}`));
}

export function findMissing(kept: readonly string[], found: MarkersByKey): string[] {
  const all = new Set([...found.values()].flatMap((markers) => [...markers]));
  return kept.filter((marker) => !all.has(marker)).map((marker) => `${marker} is missing`);
}

function placeOf({ segment, seq, timestampMs }: Pick<TopicRecord, "segment" | "seq" | "timestampMs">): string {
  return `${segment}:${seq} at ${timestampMs}`;
}
