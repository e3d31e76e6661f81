/**
 * What the clients know about the jobs of a run that erases the sources of queues.
 *
 * Every text that a client gives a queue has a marker of its own, and belongs to the job that was first sent: also if a queue of dead
 * letters or of finished jobs has run a copy of that job. An erasure must remove the markers of a job that was known to be stored when it
 * was requested. It must leave a job that was sent after it had been accepted. It may do either with those in between.
 */
import { markerOf } from "../../../support/marker-search.ts";
import { ORDERS, ORDERS_FORK, SHARED_LETTERS } from "../../scenario/job-erasure-options.ts";
import type { World } from "../../world/world.ts";

export type MarkerKind = "key" | "id" | "header" | "body" | "step name" | "step" | "signal" | "progress" | "result" | "error";

export interface Marker {
  readonly text: string;
  readonly kind: MarkerKind;
  readonly job: MarkedJob;
  /** For an error: when a reject with it was confirmed, if its letter goes to the shared stream. */
  diedMs: number | null;
}

/** All times are true times. */
export class MarkedJob {
  key = "";
  /** The marker in its body. */
  body = "";
  id: string | null = null;
  /** Null until a response shows that it is stored. */
  storedMs: number | null = null;
  /** Whether a cancel or a redrive of it was sent in any queue. Both withdraw its letter from a queue of dead letters. */
  mayBeWithdrawn = false;
  readonly runs: JobRun[] = [];

  constructor(
    readonly source: string,
    readonly sentMs: number,
    /** Its parent's steps hold its result. */
    readonly parent: MarkedJob | null,
  ) {}

  toString(): string {
    return `the job ${this.body} (key ${this.key}, sent to ${this.source} at ${Math.round(this.sentMs)})`;
  }
}

/** A job, or one of its copies, in one queue. Its lists have the markers that the queue has confirmed as stored. */
export class JobRun {
  readonly steps: string[] = [];
  /** The progress and the result, by the reference under which they were reported. */
  readonly outputs = new Map<string, string[]>();
  /** These are set before the request is sent. */
  maySucceed = false;
  mayBeCancelled = false;
  mayBeDead = false;
  /** The error of its latest confirmed reject. */
  error: string | null = null;
  /** A redrive out of a queue of dead letters changes it. */
  latestRef: string;

  constructor(
    readonly job: MarkedJob,
    readonly queue: string,
    readonly firstRef: string,
  ) {
    this.latestRef = firstRef;
  }

  toString(): string {
    return `${this.job}, which is ${this.latestRef} in ${this.queue}`;
  }
}

export interface JobErasure {
  readonly name: string;
  readonly keys: ReadonlySet<string>;
  /** When the request reached a node, and when that node had finished with it or died. */
  readonly requestedMs: number;
  answeredMs: number;
  /** When a client first saw each milestone. */
  unreadableMs: number | null;
  goneMs: number | null;
  /** What the status named as unreached when it was first seen as "gone". */
  unreached: readonly string[];
}

export class JobModel {
  readonly jobs: MarkedJob[] = [];
  readonly erasures: JobErasure[] = [];
  readonly #markers = new Map<string, Marker>();

  constructor(private readonly world: World) {}

  /** Without a key, the job gets a marker as its key. So the search of the stores also shows whether keys are left. */
  newJob(source: string, key: string | null, parent: MarkedJob | null): MarkedJob {
    const job = new MarkedJob(source, this.world.nowMs, parent);
    job.key = key ?? this.mark(job, "key");
    job.body = this.mark(job, "body");
    this.jobs.push(job);
    return job;
  }

  mark(job: MarkedJob, kind: MarkerKind): string {
    const text = markerOf(this.#markers.size);
    this.#markers.set(text, { text, kind, job, diedMs: null });
    return text;
  }

  marker(text: string): Marker {
    const marker = this.#markers.get(text);
    if (marker === undefined) throw this.world.failed(`no client has made the marker "${text}"`);
    return marker;
  }

  runOf(job: MarkedJob, queue: string, firstRef: string): JobRun {
    const known = job.runs.find((run) => run.queue === queue && run.firstRef === firstRef);
    if (known !== undefined) return known;
    const run = new JobRun(job, queue, firstRef);
    job.runs.push(run);
    return run;
  }

  newErasure(name: string, keys: readonly string[]): JobErasure {
    const erasure: JobErasure = {
      name,
      keys: new Set(keys),
      requestedMs: this.world.nowMs,
      answeredMs: Number.POSITIVE_INFINITY,
      unreadableMs: null,
      goneMs: null,
      unreached: [],
    };
    this.erasures.push(erasure);
    return erasure;
  }

  /** Whether an erasure may have removed anything of the job in this queue, or by default in any queue. */
  mayBeErased(job: MarkedJob, queue?: string): boolean {
    const hasLetter = job.runs.some(({ mayBeDead }) => mayBeDead);
    return this.erasures.some(({ name, keys, answeredMs }) => {
      if (!keys.has(job.key) || job.sentMs > answeredMs) return false;
      if (name === SHARED_LETTERS) return hasLetter;
      // The fork's queue also runs the records that the fork shares with its source, and passes its copies of them on.
      return name === job.source || (name === ORDERS_FORK && job.source === ORDERS && queue !== "orders" && queue !== "audit");
    });
  }

  /** Whether a request that was sent at this time must not return the marker. */
  isUnreadable(marker: Marker, sentMs: number): boolean {
    return this.#isErasedBy(marker, ({ unreadableMs }) => unreadableMs !== null && unreadableMs <= sentMs);
  }

  /** The same for a read of the shared dead letters, whose own erasure also covers the letters that were still on their way. */
  isLetterUnreadable({ job, diedMs }: Marker, sentMs: number): boolean {
    return this.erasures.some(({ name, keys, requestedMs, unreadableMs }) => {
      const isCovered = name === SHARED_LETTERS && keys.has(job.key) && diedMs !== null && diedMs < requestedMs;
      return isCovered && unreadableMs !== null && unreadableMs <= sentMs;
    });
  }

  isGone(marker: Marker): boolean {
    return this.#isErasedBy(marker, ({ goneMs }) => goneMs !== null);
  }

  /** Whether the marker must also be gone from this place, because the status did not name it as unreached. */
  isGoneFrom(marker: Marker, place: string): boolean {
    return this.#isErasedBy(marker, ({ goneMs, unreached }) => goneMs !== null && !unreached.includes(place));
  }

  #isErasedBy({ job, kind }: Marker, hasReached: (erasure: JobErasure) => boolean): boolean {
    // A child's result or error stays in its parent until that is erased too.
    const isInParent = kind === "result" || kind === "error";
    const holders = isInParent && job.parent !== null ? [job, job.parent] : [job];
    return holders.every((holder) => this.erasures.some((erasure) => covers(erasure, holder) && hasReached(erasure)));
  }
}

/** Whether the erasure must remove the job. */
export function covers({ name, keys, requestedMs }: JobErasure, job: MarkedJob): boolean {
  return name === job.source && keys.has(job.key) && job.storedMs !== null && job.storedMs < requestedMs;
}

export function describeMarker({ text, kind, job }: Marker): string {
  return `the ${kind} ${text} of ${job}`;
}
