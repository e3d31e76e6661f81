/**
 * Reads which reports a job's output has from outside steps, as digests (`wire/repeated-reports.ts`).
 *
 * A value is listed as often as any one delivery has reported it. So if the first delivery has reported A, B, and a replay reports A, B, B,
 * then the last B is new, however many attempts have failed after A, B.
 *
 * A wake must not read the whole output. So some `started` events are checkpoints, which have the list so far as `reported`, and a read
 * goes back only to the latest of them. An output that has none is read whole, but never held in memory.
 */
import { membersOf } from "../../../lib/encoding/json-text.ts";
import { PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { REPORT_DIGEST_CHARACTERS, REPORT_DIGESTS_MAX, type ReportRange } from "../../../wire/repeated-reports.ts";
import type { JobRecord, OpenedJobStream } from "../core/job-stream-types.ts";
import { fromEventRecord } from "../definitions/output-streams.ts";
import { isResultError } from "./unstored-result.ts";

/** A checkpoint is due once the events since the last are this many times as long as its digests, so that all add only a share. */
const CHECKPOINT_RATIO = 8;
/** Less than this is cheap to read again. */
const CHECKPOINT_DISTANCE_MIN = 64 * KIB;
const FIRST_RANGE_EVENTS = 16;
const RANGE_EVENTS_MAX = 4096;

export interface StoredReports {
  /** By the numbers of the reports. See `EarlierReports`. */
  readonly digests: readonly string[];
  /** How often the latest delivery may still repeat each digest. */
  readonly countRemaining: () => Map<string, number>;
  readonly isCheckpointDue: boolean;
}

/** What matters here of an event. */
type Event =
  | { readonly type: "started"; readonly checkpoint: string[] | null }
  | { readonly type: "report"; readonly digest: string; readonly isRepeat: boolean }
  | ({ readonly type: "repeated" } & ReportRange);

/** The events of one delivery. */
interface Delivery {
  readonly reports: { readonly digest: string; readonly isRepeat: boolean }[];
  readonly repeated: ReportRange[];
}

export function digestOfReport(json: string): string {
  return Bun.CryptoHasher.hash("sha256", json, "hex").slice(0, REPORT_DIGEST_CHARACTERS);
}

export async function readStoredReports(output: OpenedJobStream): Promise<StoredReports> {
  const { checkpoint, deliveries, length } = await readToCheckpoint(output);
  const list = new DigestList(checkpoint);
  for (const delivery of deliveries) list.addDelivery(delivery);
  const listLength = list.digests.length * REPORT_DIGEST_CHARACTERS;
  return {
    digests: list.digests,
    countRemaining: () => list.countRemaining(),
    isCheckpointDue: length >= Math.max(CHECKPOINT_DISTANCE_MIN, CHECKPOINT_RATIO * listLength),
  };
}

class DigestList {
  readonly digests: string[] = [];
  readonly #numbersByDigest = new Map<string, number[]>();
  /** What the latest delivery has repeated by number. The ranges do not overlap. */
  #repeated: readonly ReportRange[] = [];
  /** For the digests whose values the latest delivery has stored, how many numbers it has not used. */
  readonly #unusedCounts = new Map<string, number>();

  constructor(checkpoint: readonly string[]) {
    for (const digest of checkpoint) this.#add(digest);
  }

  addDelivery({ reports, repeated }: Delivery): void {
    this.#repeated = withoutOverlaps(repeated);
    this.#unusedCounts.clear();
    for (const { digest, isRepeat } of reports) {
      const unusedCount = this.#unusedCountOf(digest);
      this.#unusedCounts.set(digest, Math.max(0, unusedCount - 1));
      if (!isRepeat) this.#add(unusedCount > 0 ? "" : digest);
    }
  }

  countRemaining(): Map<string, number> {
    return new Map([...this.#numbersByDigest.keys()].map((digest) => [digest, this.#unusedCountOf(digest)]));
  }

  #unusedCountOf(digest: string): number {
    const numbers = this.#numbersByDigest.get(digest) ?? [];
    return this.#unusedCounts.get(digest) ?? numbers.length - countWithin(numbers, this.#repeated);
  }

  #add(digest: string): void {
    if (this.digests.length >= REPORT_DIGESTS_MAX) return;
    const numbers = this.#numbersByDigest.get(digest) ?? [];
    numbers.push(this.digests.length);
    this.#numbersByDigest.set(digest, numbers);
    this.digests.push(digest);
  }
}

function withoutOverlaps(ranges: readonly ReportRange[]): ReportRange[] {
  const disjoint: ReportRange[] = [];
  for (const { from, to } of ranges.filter(({ from, to }) => from < to).sort((left, right) => left.from - right.from)) {
    const start = Math.max(from, disjoint.at(-1)?.to ?? from);
    if (start < to) disjoint.push({ from: start, to });
  }
  return disjoint;
}

/** The numbers ascend. A constant report has one for each round of a loop, so they are searched and not visited. */
function countWithin(numbers: readonly number[], ranges: readonly ReportRange[]): number {
  return ranges.reduce((count, { from, to }) => count + countBelow(numbers, to) - countBelow(numbers, from), 0);
}

function countBelow(numbers: readonly number[], limit: number): number {
  let low = 0;
  let high = numbers.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((numbers[middle] ?? limit) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the latest checkpoint, the deliveries since then, and the length of their events in characters. */
async function readToCheckpoint(output: OpenedJobStream): Promise<{ checkpoint: string[]; deliveries: Delivery[]; length: number }> {
  const latestFirst: Delivery[] = [];
  let delivery: Delivery = { reports: [], repeated: [] };
  let checkpoint: string[] = [];
  let length = 0;
  for await (const { event, eventLength } of eventsBackwards(output)) {
    if (event?.type === "started" && event.checkpoint !== null) {
      checkpoint = event.checkpoint;
      break;
    }
    length += eventLength;
    if (event?.type === "report") delivery.reports.push(event);
    if (event?.type === "repeated") delivery.repeated.push(event);
    if (event?.type === "started") {
      latestFirst.push(delivery);
      delivery = { reports: [], repeated: [] };
    }
  }
  latestFirst.push(delivery);
  for (const { reports } of latestFirst) reports.reverse();
  return { checkpoint, deliveries: latestFirst.reverse(), length };
}

/** A stream can be read only forwards, so this reads ranges, each twice as long as the one after it. */
async function* eventsBackwards(output: OpenedJobStream): AsyncGenerator<{ event: Event | null; eventLength: number }> {
  let rangeEvents = FIRST_RANGE_EVENTS;
  for (let to = output.tail; to > 0; ) {
    const from = Math.max(0, to - rangeEvents);
    const events: { event: Event | null; eventLength: number }[] = [];
    for (let offset = from; offset < to; ) {
      const { records, next } = await output.read(offset, to);
      if (next <= offset) throw new PicoError("unavailable", `the job's output cannot be read at offset ${offset}; try again`);
      for (const record of records) events.push({ event: parseEvent(record), eventLength: record.text.length });
      offset = next;
    }
    yield* events.reverse();
    to = from;
    rangeEvents = Math.min(RANGE_EVENTS_MAX, 2 * rangeEvents);
  }
}

/** A client can append anything to an output. Its readers number the reports too, so this must see the events as they do. */
function parseEvent(record: JobRecord): Event | null {
  const { type, text } = fromEventRecord(record);
  const members = membersOf(text);
  if (type === "started") return { type, checkpoint: parseCheckpoint(members.get("reported")) };
  if (type === "repeated") return { type, from: Number(members.get("from")), to: Number(members.get("to")) };
  if (type !== "progress" || members.has("step") || isResultError(text)) return null;
  return { type: "report", digest: digestOfReport(members.get("value") ?? "null"), isRepeat: members.get("repeat") === "true" };
}

function parseCheckpoint(json: string | undefined): string[] | null {
  const list: unknown = JSON.parse(json ?? "null");
  return Array.isArray(list) && list.every((digest) => typeof digest === "string") ? list : null;
}
