/**
 * Gathers the jobs of a worker into batches, and decides when each batch starts. `batch-run.ts` takes it from there.
 *
 * The worker has a slot for each job of `concurrency` full batches. A batch that takes no more jobs counts as full, however few it has. So
 * the worker receives nothing while all its batches run, and leaves those jobs to other workers.
 *
 * A batch goes through these phases:
 * - `filling`: it takes the jobs that arrive, until it is full or has waited for `waitMs`. At most one batch takes jobs.
 * - `completing`: it could start, but is not full. A response may have fewer jobs than are ready, above all if they are large. So the
 *   worker ends its poll, and asks for the missing jobs without waiting.
 * - `closed`: it starts as soon as fewer than `concurrency` batches run.
 *
 * A job that has failed before gets a batch of its own. So a bad job costs each of its neighbours one attempt, and dies alone. If that
 * batch cannot start at once, the job is released: it may be on its last attempt, which a crash would use up, and other workers may be idle.
 * A released job has still used up some of its queue's or key's rate, so each receive asks for only one retry.
 */

import { QUEUE_RECEIVE_BYTES } from "../../../wire/queue-settings.ts";
import { endsWithin } from "../../core/async/ends-within.ts";
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { Delivery } from "../core/delivery.ts";
import type { QueueMessage } from "../core/message.ts";
import type { QueueRoutes } from "../core/routes.ts";
import type { CheckedBatchHandler } from "./batch-handler.ts";
import { BatchRun } from "./batch-run.ts";

/** A worker that asks for jobs has room for one more batch, but the other jobs of the same response may fill all further ones. */
export const RETRIES_PER_RECEIVE = 1;
/** A response with this many bytes of jobs may have been cut short by the server's limit, so another request follows it. */
const LARGE_RESPONSE_BYTES = QUEUE_RECEIVE_BYTES / 8;
/** How long a batch waits for each response with its missing jobs, and for the check of its leases. These matter only in an outage. */
const COMPLETING_MS_MAX = 5000;
const CHECK_MS_MAX = 1000;

export interface BatchSettings {
  readonly size: number;
  readonly waitMs: number;
  readonly concurrency: number;
  readonly timeoutMs: number | undefined;
}

interface Member {
  readonly delivery: Delivery;
  readonly admit: (run: BatchRun | null) => void;
}

interface Batch {
  readonly members: Member[];
  /** Whether it is for one job that must run alone. */
  readonly isAlone: boolean;
  phase: "filling" | "completing" | "closed";
  /** Whether `waitMs` has passed. */
  isDue: boolean;
  /** Whether it has waited for more jobs or for another batch, so that one of its jobs may have been cancelled meanwhile. */
  hasWaited: boolean;
  timer: ClientTimer | null;
}

/** What the worker is doing when it calls `advance`. */
export interface WorkerState {
  readonly isStopped: boolean;
  /** An error has stopped it, as when its queue is deleted or its token revoked. It could not report the outcomes of another batch. */
  readonly hasFailed: boolean;
  /** The worker waits for all its jobs to end, because the next one must run alone (`isolation.ts`). */
  readonly isPaused: boolean;
  /** Whether a request for jobs is in flight, or is about to start. */
  readonly isReceiving: boolean;
}

export interface BatchesDeps {
  readonly clock: ClientClock;
  readonly routes: Pick<QueueRoutes, "settle">;
  readonly handler: CheckedBatchHandler;
  readonly settings: BatchSettings;
}

export class Batches {
  /** The worker sets it. It must lead to a call of `advance`. */
  onChange: () => void = () => {};
  /** The batches that have not started, in the order in which they will. */
  #waiting: Batch[] = [];
  /** The one among them that takes jobs. */
  #open: Batch | null = null;
  #runningCount = 0;
  /** The slots that closed and running batches occupy without having jobs for them. */
  #emptySlots = 0;
  /** The size of the jobs that have arrived since the last poll started. */
  #receivedBytes = 0;

  constructor(private readonly deps: BatchesDeps) {}

  /** Whether a poll must return at once, because a batch is waiting for its response. */
  get isCompleting(): boolean {
    return this.#open?.phase === "completing";
  }

  /** Returns how many jobs the worker should ask for: only as many as make whole batches, and at most `max`. */
  slotsToFill(freeSlots: number, max: number): number {
    const { size } = this.deps.settings;
    const slots = Math.min(freeSlots - this.#emptySlots, max);
    const missing = size - (this.#open?.members.length ?? 0);
    if (slots < missing) return 0;
    const furtherBatches = Math.floor((slots - missing) / size);
    return missing + furtherBatches * size;
  }

  /** Whether a waiting poll must end, because a batch is waiting for that, or there is no longer room for all the jobs that it asks for. */
  mustEndPoll(freeSlots: number): boolean {
    return this.isCompleting || freeSlots < this.#emptySlots;
  }

  /** Resolves when the job's batch starts, or with null if the job must be released instead. */
  admit(delivery: Delivery): Promise<BatchRun | null> {
    const { job } = delivery;
    const mustRunAlone = job.attempt > 1 || job.isAlone;
    if (mustRunAlone && !this.#hasRoom) {
      this.onChange();
      return Promise.resolve(null);
    }
    const batch = (mustRunAlone ? null : this.#open) ?? this.#addBatch(mustRunAlone);
    const admission = new Promise<BatchRun | null>((admit) => batch.members.push({ delivery, admit }));
    this.#receivedBytes += sizeOf(job);
    if (mustRunAlone || batch.members.length === this.deps.settings.size) this.#close(batch);
    else if (batch !== this.#open) this.#beginFilling(batch);
    this.onChange();
    return admission;
  }

  /** Whether another batch could start now, ahead of the one that takes jobs. */
  get #hasRoom(): boolean {
    const closedCount = this.#waiting.length - (this.#open === null ? 0 : 1);
    return this.#runningCount + closedCount < this.deps.settings.concurrency;
  }

  /** Call it when a poll starts while `isCompleting`. Call the returned function once that poll's jobs have been admitted. */
  beginCompletingPoll(): () => void {
    const batch = this.#open;
    this.#receivedBytes = 0;
    return () => {
      if (batch === null || batch !== this.#open) return;
      if (this.#receivedBytes < LARGE_RESPONSE_BYTES) this.#close(batch);
      else this.#beginCompleting(batch);
    };
  }

  /** Starts the batches that can start now. */
  advance({ isStopped, hasFailed, isPaused, isReceiving }: WorkerState): void {
    const open = this.#open;
    // A batch that is due lets only one retry go ahead. Each further request for its missing jobs could bring another.
    const isOvertaken = open?.isDue === true && this.#waiting.some(({ isAlone }) => isAlone);
    if (open !== null && (isStopped || isPaused || isOvertaken)) this.#close(open);
    let room = hasFailed ? 0 : this.deps.settings.concurrency - this.#runningCount;
    this.#waiting = this.#waiting.filter((batch) => {
      const hasTurn = room > 0 && (batch.isDue || batch.phase === "closed");
      if (!hasTurn) {
        batch.hasWaited = true;
        if (isStopped) this.#release(batch);
        return !isStopped;
      }
      room -= 1;
      if (batch.phase !== "closed" && !isReceiving) this.#close(batch);
      if (batch.phase === "filling") this.#beginCompleting(batch);
      if (batch.phase !== "closed") return true;
      void this.#run(batch);
      return false;
    });
  }

  /** A job that runs alone goes ahead of the batch that takes jobs, and behind the closed ones. */
  #addBatch(isAlone: boolean): Batch {
    const batch: Batch = { members: [], isAlone, phase: "filling", isDue: false, hasWaited: false, timer: null };
    this.#waiting.splice(this.#open === null ? this.#waiting.length : this.#waiting.indexOf(this.#open), 0, batch);
    return batch;
  }

  #beginFilling(batch: Batch): void {
    const { waitMs } = this.deps.settings;
    this.#open = batch;
    batch.isDue = waitMs === 0;
    if (batch.isDue) return;
    this.#restartTimer(batch, waitMs, () => {
      batch.isDue = true;
    });
  }

  #beginCompleting(batch: Batch): void {
    batch.phase = "completing";
    this.#restartTimer(batch, COMPLETING_MS_MAX, () => this.#close(batch));
  }

  #restartTimer(batch: Batch, delayMs: number, change: () => void): void {
    batch.timer?.cancel();
    batch.timer = this.deps.clock.schedule(delayMs, () => {
      change();
      this.onChange();
    });
  }

  #close(batch: Batch): void {
    batch.timer?.cancel();
    batch.phase = "closed";
    if (batch === this.#open) this.#open = null;
    this.#emptySlots += this.deps.settings.size - batch.members.length;
  }

  #release({ members }: Batch): void {
    this.#emptySlots -= this.deps.settings.size - members.length;
    for (const { admit } of members) admit(null);
  }

  async #run({ members, hasWaited }: Batch): Promise<void> {
    const { clock, handler, settings } = this.deps;
    this.#runningCount += 1;
    const deliveries = members.map(({ delivery }) => delivery);
    if (hasWaited) await this.#checkLeases(deliveries);
    const run = new BatchRun({ clock, handler, timeoutMs: settings.timeoutMs }, deliveries.filter(hasLease));
    for (const { delivery, admit } of members) admit(hasLease(delivery) ? run : null);
    await run.ended;
    this.#runningCount -= 1;
    this.#emptySlots -= settings.size - members.length;
    this.onChange();
  }

  /** Finds the jobs that were cancelled while they waited. If the request fails, the batch runs with what the extensions have shown. */
  async #checkLeases(deliveries: readonly Delivery[]): Promise<void> {
    const { clock, routes } = this.deps;
    const givingUp = new AbortController();
    const check = async () => {
      const stale = new Set(await routes.settle({ check: deliveries.map(({ job }) => job.receipt) }, givingUp.signal));
      for (const delivery of deliveries) if (stale.has(delivery.job.receipt)) delivery.noteStale();
    };
    if (!(await endsWithin(clock, CHECK_MS_MAX, check))) givingUp.abort();
  }
}

function hasLease(delivery: Delivery): boolean {
  return delivery.abortReason === null;
}

function sizeOf({ body, key, headers }: QueueMessage): number {
  return headers.reduce((bytes, { value }) => bytes + (value?.length ?? 0), (body?.length ?? 0) + (key?.length ?? 0));
}
