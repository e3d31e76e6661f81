/**
 * Checks what the readers of erased streams get. No response to a request that was sent after "unreadable" has an erased record. Every
 * other record keeps its place, time and contents, and no page skips it.
 */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { equalBytes, utf8Decoder } from "../../../src/lib/bytes.ts";
import type { ReadPage, ReadRequest } from "../../../src/services/streams/stream-service.ts";
import { describeRecord, type ErasureModel, type MarkedRecord } from "../model/erasures/erasure-model.ts";
import { ERASED_COMPACTED, ERASED_FORK, ERASED_SOURCE, ERASED_STREAM } from "../scenario/erasure-options.ts";
import type { World } from "../world/world.ts";

/** A request for the records of a stream or topic. */
export interface Reading {
  /** Names the kind of request in a failure. */
  readonly what: string;
  readonly name: string;
  readonly sentMs: number;
}

export class ErasedReadChecker {
  constructor(
    private readonly world: World,
    private readonly model: ErasureModel,
  ) {}

  recordOf({ headers }: StoredRecord): MarkedRecord {
    return this.model.record(utf8Decoder.decode(headers.find(({ name }) => name === "marker")?.value ?? undefined));
  }

  /** Returns the model's record. */
  sawRecord({ what, name, sentMs }: Reading, segmentId: number, seen: StoredRecord): MarkedRecord {
    const { world, model } = this;
    const record = this.recordOf(seen);
    const returned = (): string => `the ${what} of ${name} returned ${describeRecord(record)}`;
    world.check(!model.isUnreadable(record, sentMs), () => `${returned()}, which is unreadable`);
    world.check(record.name === name || (name === ERASED_FORK && record.name === ERASED_STREAM), () => `${returned()} of another stream`);
    const hasBody = record.payloadPath !== null || areEqual(seen.body, record.body);
    world.check(hasBody && areEqual(seen.key, record.key), () => `${returned()} with another key or body`);
    model.noteStored(record, { segmentId, offset: seen.offset }, seen.timestampMs);
    return record;
  }

  /** Returns the page's records. */
  sawPage(reading: Reading, segmentId: number, request: ReadRequest, page: ReadPage): MarkedRecord[] {
    const { world } = this;
    const stored = page.slices.flatMap((slice) => [...slice.batch.records(slice.from).filter(({ offset }) => offset < slice.to)]);
    const where = `the ${reading.what} of ${reading.name} from ${page.from} to ${page.next}`;
    const isAscending = stored.every(({ offset }, at) => offset > (stored[at - 1]?.offset ?? page.from - 1) && offset < page.next);
    world.check(isAscending, () => `${where} has the offsets ${stored.map(({ offset }) => offset)}`);
    const seen = stored.map((record) => this.sawRecord(reading, segmentId, record));
    const aborted = seen.find(({ outcome }) => outcome === "aborted");
    world.check(request.isUncommitted === true || aborted === undefined, () => `${where} has ${aborted?.marker}, which is aborted`);

    const sinceMs = typeof request.from === "object" && "sinceMs" in request.from ? request.from.sinceMs : Number.POSITIVE_INFINITY;
    for (const record of this.#readableThrough(reading.name, page)) {
      const { place, timestampMs } = record;
      if (place?.segmentId !== segmentId || place.offset < page.info.startOffset || place.offset >= page.next) continue;
      const isWanted = place.offset >= page.from || (timestampMs ?? 0) >= sinceMs;
      if (isWanted && !seen.includes(record) && this.mustStay(record)) throw world.failed(`${where} skips ${describeRecord(record)}`);
    }
    if (stored.length < page.next - page.from) world.trace.count("read of an erased stream with gaps");
    return seen;
  }

  /** Whether the record is stored, and nothing but a trim may have removed it. */
  mustStay(record: MarkedRecord): boolean {
    if (record.place === null || record.outcome !== "committed" || this.model.mayBeErased(record)) return false;
    if (record.name === ERASED_SOURCE) return !record.isDelivered;
    return record.name !== ERASED_COMPACTED || !this.#mayBeSuperseded(record, record.place.offset);
  }

  #mayBeSuperseded({ name, keyText }: MarkedRecord, offset: number): boolean {
    return this.model.recordsOf(name).some((other) => other.keyText === keyText && (other.place === null || other.place.offset > offset));
  }

  #readableThrough(name: string, { info }: ReadPage): MarkedRecord[] {
    const { fork } = info;
    if (fork === null) return this.model.recordsOf(name);
    const shared = this.model.recordsOf(ERASED_STREAM).filter(({ place }) => place !== null && place.offset < fork.offset);
    return [...shared, ...this.model.recordsOf(name)];
  }
}

function areEqual(left: Uint8Array | null, right: Uint8Array | null): boolean {
  return left !== null && right !== null && equalBytes(left, right);
}
