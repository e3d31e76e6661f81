/**
 * What the clients know about the records of the erased streams, and about the erasures.
 *
 * An erasure must remove a record of its keys that was known to be stored when it was requested. It must keep one that was sent after it
 * had started. It may do either with those in between.
 */
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { markerOf } from "../../../support/marker-search.ts";
import type { FollowedRequest } from "../../actors/erasures/followed-request.ts";
import type { World } from "../../world/world.ts";

/** A plain stream is segment 0. */
export interface Place {
  readonly segmentId: number;
  readonly offset: number;
}

/** The times whose names end in `Ms` are true times, except for `timestampMs`. */
export interface MarkedRecord extends NewRecord {
  readonly marker: string;
  /** The stream or topic that it was sent to. */
  readonly name: string;
  readonly keyText: string;
  readonly sentMs: number;
  /** These three are null until a response shows them. */
  storedMs: number | null;
  place: Place | null;
  timestampMs: number | null;
  /** That of its transaction. A record outside any transaction is committed. */
  outcome: "committed" | "aborted" | "unknown";
  /** Set if the body is stored as a payload. */
  payloadPath: string | null;
  /** Whether a worker has got it as a job. */
  isDelivered: boolean;
  /** Whether a worker has rejected it, so that the stream of dead letters may have a copy. */
  isRejected: boolean;
}

export interface ErasureRequest {
  readonly name: string;
  /** No two requests have the same number of keys. That identifies the erasure of a request whose response was lost. */
  readonly keys: ReadonlySet<string>;
  readonly requestedMs: number;
  /** Both are null until the command log has the request. */
  startedMs: number | null;
  ids: FollowedRequest | null;
  /** When a client first saw each milestone. */
  unreadableMs: number | null;
  goneMs: number | null;
}

export class ErasureModel {
  readonly #records = new Map<string, MarkedRecord>();
  readonly #requests: ErasureRequest[] = [];

  constructor(private readonly world: World) {}

  /** Without a key, the marker is the key too. So the search of the stores also shows whether keys are left. */
  newRecord(name: string, key: string | null, paddingBytes: number): MarkedRecord {
    const marker = markerOf(this.#records.size);
    const keyText = key ?? marker;
    const record: MarkedRecord = {
      key: Buffer.from(keyText),
      headers: [{ name: "marker", value: Buffer.from(marker) }],
      body: Buffer.from(marker + " ".repeat(paddingBytes)),
      marker,
      name,
      keyText,
      sentMs: this.world.nowMs,
      storedMs: null,
      place: null,
      timestampMs: null,
      outcome: "committed",
      payloadPath: null,
      isDelivered: false,
      isRejected: false,
    };
    this.#records.set(marker, record);
    return record;
  }

  record(marker: string): MarkedRecord {
    const record = this.#records.get(marker);
    if (record === undefined) throw this.world.failed(`no client has sent a record with the marker "${marker}"`);
    return record;
  }

  recordsOf(name: string): MarkedRecord[] {
    return [...this.#records.values().filter((record) => record.name === name)];
  }

  /** Fails the run if an earlier response gave the record another place or time. */
  noteStored(record: MarkedRecord, place: Place, timestampMs: number | null): void {
    record.storedMs ??= this.world.nowMs;
    record.place ??= place;
    record.timestampMs ??= timestampMs;
    this.world.check(Bun.deepEquals(record.place, place), () => `${describeRecord(record)} has moved to ${JSON.stringify(place)}`);
    this.world.check(
      timestampMs === null || timestampMs === record.timestampMs,
      () => `${describeRecord(record)} had the time ${record.timestampMs}, and now has ${timestampMs}`,
    );
  }

  /** Adds keys that no record has, until their number is higher than in any earlier request for this name. */
  newRequest(name: string, wantedKeys: readonly string[]): ErasureRequest {
    const keys = new Set(wantedKeys);
    const previousCount = this.requestsOf(name).at(-1)?.keys.size ?? 0;
    while (keys.size <= previousCount) keys.add(`unused-${keys.size}`);
    const request = { name, keys, requestedMs: this.world.nowMs, startedMs: null, ids: null, unreadableMs: null, goneMs: null };
    this.#requests.push(request);
    return request;
  }

  requestsOf(name: string): ErasureRequest[] {
    return this.#requests.filter((request) => request.name === name);
  }

  requestWith(name: string, keyCount: number): ErasureRequest {
    const request = this.requestsOf(name).find(({ keys }) => keys.size === keyCount);
    if (request === undefined) throw this.world.failed(`${name} has an erasure of ${keyCount} keys, which no client has requested`);
    return request;
  }

  mayBeErased(record: MarkedRecord): boolean {
    return this.#requests.some((request) => hasKeyOf(request, record) && request.startedMs !== null && record.sentMs <= request.startedMs);
  }

  /** Whether a request that was sent at this time must not return the record. */
  isUnreadable(record: MarkedRecord, sentMs: number): boolean {
    return this.#requests.some((request) => covers(request, record) && request.unreadableMs !== null && request.unreadableMs <= sentMs);
  }

  isGone(record: MarkedRecord): boolean {
    return this.#requests.some((request) => covers(request, record) && request.goneMs !== null);
  }
}

export function describeRecord({ marker, name, keyText, place }: MarkedRecord): string {
  return `${marker} (key ${keyText}, at ${place?.segmentId}:${place?.offset} of ${name})`;
}

function hasKeyOf(request: ErasureRequest, record: MarkedRecord): boolean {
  return request.name === record.name && request.keys.has(record.keyText);
}

/** Whether the erasure must remove the record. */
export function covers(request: ErasureRequest, record: MarkedRecord): boolean {
  return hasKeyOf(request, record) && record.storedMs !== null && record.storedMs < request.requestedMs;
}
