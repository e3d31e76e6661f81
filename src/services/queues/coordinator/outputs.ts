/**
 * The output of jobs. Each job that asks for it has an ordinary stream of `JobEvent`s with a TTL. The coordinator writes them, so only the
 * holder of the lease can report progress, and waiting readers need not poll.
 *
 * The stream is the truth about a result, and the queue's state is the truth about any other end. The events `dead` and `removed` only
 * pass that on to readers of the stream, so a read adds one that a crash has left out.
 */
import { utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { settlesWithin, sleep } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { formatRef, type JobEnd, type JobEvent, type JobOrigin, parseRef } from "../../../wire/jobs.ts";
import { streamsOf } from "../../cluster/units.ts";
import { originOf, wantsOutput } from "../message-format.ts";
import type { Job, OutputPage, Report, ReportStatus, SentMessage } from "../queue-service.ts";
import { parseReceipt } from "../receipt.ts";
import type { QueueContext } from "./context.ts";
import type { Jobs } from "./jobs.ts";

const TTL_SECONDS = 86_400n;
const PAGE_EVENTS = 1000;
/** A read without a position gets this many of the latest events. */
const LATEST_EVENTS = 20;
/** A wait notices this late that a job has left the queue without an event, as it does if an SQS worker deletes it. */
const CHECK_MS = 2000;
/** The streams that a purge ends at a time. */
const PURGE_STEP = 100;
const GONE = "the job is done without a result: it was cancelled, purged, dropped as a duplicate or acknowledged, or its output expired";

export function outputName(source: string, queueId: number, origin: JobOrigin): string {
  return `${source}/output/${formatRef(queueId.toString(36), origin)}`;
}

export interface NamedPage {
  /** The stream, which for a duplicate is the original's. */
  readonly name: string;
  readonly page: OutputPage;
}

export class Outputs {
  /** The waiting reads, by the name of their stream. */
  readonly #waiters = new Map<string, Set<AbortController>>();

  constructor(
    private readonly context: QueueContext,
    private readonly jobs: Jobs,
  ) {}

  /** Creates the stream, because a browser cannot wait for one that does not exist. Returns its name. */
  async open(sent: JobOrigin): Promise<string> {
    const origin = await this.#resolve(sent);
    await this.#find(origin);
    await this.context.cluster.ensure(this.#nameOf(origin), "application/json", TTL_SECONDS);
    await this.#read(origin, null);
    return this.#nameOf(origin);
  }

  async write(origin: JobOrigin, { receipt, seq, progress, result }: Report): Promise<ReportStatus> {
    const { cluster, store } = this.context;
    const name = this.#nameOf(origin);
    const leaseId = parseReceipt(receipt)?.leaseId;
    const job = await this.#find(origin);
    // A handler that blocks beyond its lease would be late in every attempt, so the result of an earlier delivery counts too.
    const isLate = result !== undefined && job?.receipt?.startsWith(receipt.replace(/\d+$/, "")) === true && job.receipt !== receipt;
    if (!leaseId || job === null || job.state === "dead" || (job.receipt !== receipt && !isLate)) return "stale";
    const events: JobEvent[] = progress.map((value) => ({ type: "progress", value }));
    if (result !== undefined) events.push({ type: "result", value: result });
    if (events.length === 0) events.push({ type: "started", attempt: job.attempts });
    await Promise.all([store(), cluster.ensure(name, "application/json", TTL_SECONDS)]);
    const order = seq === null || isLate ? null : [leaseId, seq].map((each) => String(each).padStart(16, "0")).join("-");
    if ((await this.#append(name, events, order)) && result === undefined) return "running";
    const { last } = await this.#events(name, null);
    if (last?.type === "result") return "finished";
    if (last?.type === "removed") return "stale";
    throw new PicoError("conflict", `nothing was appended to ${name}, because it has been closed or seq did not increase`);
  }

  /** Waits for an event at `from`, or for the job's end. Without `from`, it waits only for the end. */
  async read(sent: JobOrigin, from: number | null, waitMs: number, signal: AbortSignal): Promise<NamedPage> {
    const { clock, ended } = this.context;
    for (const untilMs = clock.monotonicMs() + waitMs; ; ) {
      const origin = await this.#resolve(sent);
      const name = this.#nameOf(origin);
      const [woken, waiters] = [new AbortController(), this.#waiters.get(name) ?? new Set<AbortController>()];
      const wake = (): void => woken.abort();
      this.#waiters.set(name, waiters.add(woken));
      signal.addEventListener("abort", wake);
      try {
        const page = await this.#read(origin, from);
        // The queue may have dropped the job as a duplicate during that read.
        if (origin === sent && this.context.state.originals.of(sent) !== null) continue;
        const leftMs = signal.aborted || ended.aborted ? 0 : untilMs - clock.monotonicMs();
        if (page.end !== null || page.next > (from ?? page.next) || leftMs < 1) return { name, page };
        await sleep(clock, Math.min(leftMs, CHECK_MS), woken.signal);
      } finally {
        signal.removeEventListener("abort", wake);
        if (waiters.delete(woken) && waiters.size === 0) this.#waiters.delete(name);
      }
    }
  }

  /** Call it when a job has become a dead letter. */
  noteDeath(message: SentMessage): void {
    if (wantsOutput(message.record)) this.context.inBackground(this.#read(originOf(message), null));
  }

  async noteCancel(job: Job): Promise<void> {
    if (!wantsOutput(job.record)) return;
    const name = this.#nameOf(originOf(job));
    const { clock, cluster, store, inBackground } = this.context;
    const noted = Promise.all([store(), cluster.ensure(name, "application/json", TTL_SECONDS)]).then(() =>
      this.#append(name, [{ type: "removed", error: "the job was cancelled" }]),
    );
    // The cancel must succeed even if its event cannot be written.
    inBackground(noted);
    await settlesWithin(clock, noted, CHECK_MS);
  }

  /** Returns the unsettled jobs of the source that have an output stream. */
  unfinished(): JobOrigin[] {
    const { state, view } = this.context;
    const { source } = state.config.settings;
    const streamIds = new Map(streamsOf(view, source).map(({ segment, streamId }) => [segment?.segmentId ?? 0, streamId]));
    return view.listStreams(`${source}/output/`, null, Number.POSITIVE_INFINITY).flatMap(({ name }) => {
      const origin = parseRef(name.slice(name.lastIndexOf("/") + 1));
      if (origin === null || this.#nameOf(origin) !== name) return [];
      const streamId = streamIds.get(origin.segmentId);
      return streamId === undefined || state.statusOf(streamId, origin.offset) === "settled" ? [] : [origin];
    });
  }

  /** Ends the streams of those of the jobs that are gone. What takes long goes on in the background. */
  async notePurge(origins: readonly JobOrigin[]): Promise<void> {
    const { clock, ended, inBackground } = this.context;
    const noteAll = async (): Promise<void> => {
      for (let at = 0; at < origins.length && !ended.aborted; at += PURGE_STEP) {
        const reads = origins.slice(at, at + PURGE_STEP).map((origin) => this.#read(origin, null));
        for (const read of reads) inBackground(read);
        await Promise.allSettled(reads);
      }
    };
    if (origins.length > 0) await settlesWithin(clock, noteAll(), CHECK_MS);
  }

  /** Returns the job whose output this job has. A stream that was opened before the queue saw the duplicate is ended. */
  async #resolve(sent: JobOrigin): Promise<JobOrigin> {
    const original = this.context.state.originals.of(sent);
    if (original !== null && this.context.cluster.exists(this.#nameOf(sent))) await this.#read(sent, null);
    return original ?? sent;
  }

  async #read(origin: JobOrigin, from: number | null): Promise<OutputPage> {
    const name = this.#nameOf(origin);
    // The state comes first, because a result is stored before its job leaves the queue.
    const job = await this.#find(origin);
    const { events, next, last, isAll } = await this.#events(name, from);
    if (!isAll) return { events, next, end: null };
    if (last?.type === "result" || last?.type === "removed") return { events, next, end: last };
    if (job !== null && job.state !== "dead") return { events, next, end: null };
    // The letter is gone, for example because a dead-letter queue has trimmed it. Its error is still why there is no result.
    if (job === null && last?.type === "dead") return { events, next, end: last };
    const end: JobEnd = job === null ? { type: "removed", error: GONE } : { type: "dead", error: job.error ?? "" };
    await this.context.store();
    if (last?.type !== end.type && this.context.cluster.exists(name)) await this.#append(name, [end], null, next);
    return { events, next, end };
  }

  async #events(name: string, from: number | null): Promise<Omit<OutputPage, "end"> & { last: JobEvent | undefined; isAll: boolean }> {
    const { cluster } = this.context;
    const [[streamId, tail] = [0, 0]] = await cluster.requireTails(name);
    const first = from ?? Math.max(0, tail - LATEST_EVENTS);
    // The last event is read even if the caller has it, because it tells whether the job has ended.
    let page = await cluster.readRange(streamId, Math.max(0, Math.min(first, tail - 1)), Math.min(tail, first + PAGE_EVENTS));
    if (from === null && page.next < tail) page = await cluster.readRange(streamId, tail - 1, tail);
    const events = page.records.map(({ body }) => parseEvent(utf8Decoder.decode(body ?? undefined)));
    return { events: events.slice(Number(first >= tail)), next: page.next, last: events.at(-1), isAll: page.next >= tail };
  }

  /** Returns false if the stream was closed. Appends nothing if `streamSeq` or `matchTail` shows that the events are a repeat. */
  async #append(name: string, events: JobEvent[], streamSeq: string | null = null, matchTail: number | null = null): Promise<boolean> {
    const records = events.map((event) => ({ key: null, headers: [], body: utf8Encoder.encode(JSON.stringify(event)) }));
    const close = events.some(({ type }) => type === "result" || type === "removed");
    try {
      await this.context.cluster.append(name, records, null, undefined, { close, streamSeq, matchTail, isSettlement: true });
    } catch (error) {
      if (isPicoError(error, "closed")) return false;
      if (!isPicoError(error, "stream_seq_conflict") && !isPicoError(error, "match_failed")) throw error;
    }
    for (const waiter of this.#waiters.get(name) ?? []) waiter.abort();
    return true;
  }

  async #find(origin: JobOrigin): Promise<Job | null> {
    const job = (await this.jobs.findLatest(origin))?.job ?? null;
    if (job === null || wantsOutput(job.record)) return job;
    throw new PicoError("bad_request", "the job has no output; send it with output: true, or pico queue send --output");
  }

  #nameOf(origin: JobOrigin): string {
    return outputName(this.context.state.config.settings.source, this.context.queueId, origin);
  }
}

/** Anyone with the right can append to the stream, so a record that is not an event counts as progress. */
function parseEvent(text: string): JobEvent {
  try {
    const value = JSON.parse(text);
    return typeof value?.type === "string" ? value : { type: "progress", value };
  } catch {
    return { type: "progress", value: text };
  }
}
