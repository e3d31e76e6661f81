/**
 * The batches that writers send. Each record contains its batch id and index, so a reader can regenerate the expected record
 * and compare the two.
 */
import type { NewRecord, RecordHeader } from "../../../src/engine/records/record.ts";
import type { ProducerStamp } from "../../../src/engine/records/tail-state.ts";
import { decodeUtf8, utf8Encoder } from "../../../src/lib/bytes.ts";
import { Prng } from "../world/prng.ts";

/** `acked`: acknowledged as written. `duplicate`: acknowledged as already written. `rejected`: definitely not written. */
export type BatchStatus = "open" | "acked" | "duplicate" | "rejected";

export interface BatchPlan {
  readonly batchId: number;
  /** The name of the target stream. */
  readonly name: string;
  readonly count: number;
  /** Bytes of padding in each body. */
  readonly paddingBytes: number;
  readonly closes: boolean;
  readonly producer: ProducerStamp | null;
  /** True for the initial records of a create. */
  readonly isCreate: boolean;
}

export class Batch {
  status: BatchStatus = "open";
  /** The number of requests in flight that carry this batch. */
  inFlight = 0;
  /** A request with this batch was lost or had an unknown outcome, so the batch may have been written, or may still be. */
  isOpen = false;

  /** The records that readers must see, generated on first use. */
  readonly #expected: NewRecord[] = [];

  constructor(readonly plan: BatchPlan) {}

  /** Returns records to send. They are regenerated on each call, so that a server that mutates them cannot change the expected ones. */
  records(): readonly NewRecord[] {
    return Array.from({ length: this.plan.count }, (_, index) => this.#make(index));
  }

  /** One record, to be compared with what was read. */
  record(index: number): NewRecord {
    this.#expected[index] ??= this.#make(index);
    return this.#expected[index];
  }

  /** Generates a record deterministically, in one of three shapes: body only, key only, or key, headers and body. */
  #make(index: number): NewRecord {
    const { batchId, name, paddingBytes } = this.plan;
    const prng = new Prng(`batch ${batchId}.${index}`);
    const identity = `${batchId}.${index}`;
    const padding = prng
      .bytes(Math.ceil(paddingBytes / 2))
      .toHex()
      .slice(0, paddingBytes);
    const text = JSON.stringify({ i: identity, s: name, p: padding });
    const shape = prng.below(10);
    if (shape === 0) return { key: utf8Encoder.encode(text), headers: [], body: null };
    if (shape === 1) {
      const headers: RecordHeader[] = [
        { name: "h", value: prng.bytes(prng.below(9)) },
        { name: "h", value: null },
      ];
      return { key: prng.bytes(prng.below(5)), headers, body: utf8Encoder.encode(text) };
    }
    return { key: null, headers: [], body: utf8Encoder.encode(text) };
  }
}

const IDENTITY = /^\{"i":"(\d+)\.(\d+)"/;

/** Parses the batch id and index from a record. Returns null if it contains none. */
export function identityOf(record: NewRecord): { readonly batchId: number; readonly index: number } | null {
  const text = decodeUtf8(record.body ?? record.key ?? new Uint8Array(0));
  const match = text === null ? null : IDENTITY.exec(text);
  if (match === null) return null;
  return { batchId: Number(match[1]), index: Number(match[2]) };
}

/** Compares a written record with a read one by value. */
export function sameRecord(left: NewRecord, right: NewRecord): boolean {
  return (
    sameBytes(left.key, right.key) &&
    sameBytes(left.body, right.body) &&
    left.headers.length === right.headers.length &&
    left.headers.every((header, at) => {
      const other = right.headers[at];
      return other !== undefined && other.name === header.name && sameBytes(header.value, other.value);
    })
  );
}

function sameBytes(left: Uint8Array | null, right: Uint8Array | null): boolean {
  if (left === null || right === null) return left === right;
  return Buffer.compare(left, right) === 0;
}
