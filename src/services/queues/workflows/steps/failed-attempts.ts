/**
 * Stores the records about a step's failures (`retry`, `failed` and `reopened`, see `step-format.ts`), and shows those failures on the
 * job: in its error until the step has an outcome, and in the attempts of its dead letter.
 */
import { settlesWithin } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import { positionOfInvalidSignal } from "../../../../wire/invalid-signal.ts";
import { STEP_WAIT_MS_MAX } from "../../../../wire/jobs.ts";
import type { QueueSettings } from "../../../../wire/queue-settings.ts";
import { backoffMs, truncateError } from "../../core/endings/settlement.ts";
import type { Failure, NewStep, Settlement } from "../../definitions/queue-service.ts";
import { parseReceipt } from "../../definitions/receipt.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { parseFailedAttempt } from "./step-format.ts";
import type { StepOwners } from "./step-owners.ts";
import type { StepStreams } from "./step-streams.ts";

/**
 * A step may be retried without a limit, but each delivery reads all of its `retry` records. So after this many in one job, the shortest
 * backoff grows by `SLOWDOWN_MS` with each. A year of failures then stores at most about 26,000 records.
 */
const PROMPT_RETRIES_MAX = 1000;
const SLOWDOWN_MS = 100;
/** A step's own backoff may grow to this many times its first wait, even if the queue's cap is lower. */
const OWN_BACKOFF_GROWTH_MAX = 128;
/** How long a rejection waits for its job's steps. It then goes on with the job's own count, so that it works while the store is down. */
const COUNT_WAIT_MS = 2000;
const TYPES_WITHOUT_PROGRESS: readonly NewStep["type"][] = ["retry", "reopened", "elapsed"];

interface FailedAttemptsDeps {
  readonly owners: StepOwners;
  readonly streams: StepStreams;
  readonly random: Random;
}

export class FailedAttempts {
  constructor(
    private readonly context: JobStreamsContext,
    private readonly deps: FailedAttemptsDeps,
  ) {}

  /**
   * Gives a `retry` record its backoff, and appends it. This and `storeReopened` must run under the lock of the job's steps. Both return
   * false, and store nothing, unless those end at `tail`.
   */
  async storeRetry(stream: string, entry: Entry, step: NewStep, tail: number): Promise<boolean> {
    const { state } = this.context;
    const { streams, random } = this.deps;
    const { settings } = state.config;
    const { attempt, backoffMs: firstMs } = parseFailedAttempt(step);
    const { retryCount } = (await streams.summaryOf(stream)).waits.failures;
    const wantedMs = step.ms ?? backoffMs(withStepBackoff(settings, firstMs), attempt, random.fraction());
    const ms = Math.max(wantedMs, (retryCount + 1 - PROMPT_RETRIES_MAX) * SLOWDOWN_MS);
    if (!(await streams.append(stream, [{ ...step, ms }], tail))) return false;
    state.countAttempt("failed");
    if (entry.state === "leased") state.details.noteError(entry, failureOf(step));
    return true;
  }

  /**
   * Call it under the lock of the job's steps, after a job with an error has stored this record under its current lease. If the record shows that the
   * handler has got further, the job's last error no longer applies, unless a step still waits for its next attempt.
   */
  async noteProgress(stream: string, entry: Entry, step: NewStep): Promise<void> {
    const { details } = this.context.state;
    const { streams } = this.deps;
    const { leaseId } = entry;
    const failedStep = details.of(entry)?.failedStep;
    if (TYPES_WITHOUT_PROGRESS.includes(step.type)) return;
    // The signal can be replaced only while the job has this error (`signal-replacement.ts`).
    if (positionOfInvalidSignal(failedStep) !== null) return;
    const { backoffs } = (await streams.summaryOf(stream)).waits.failures;
    if (backoffs.some(({ name }) => name.toWellFormed() === failedStep)) return;
    const backoff = backoffs.at(-1);
    const retry = backoff === undefined ? undefined : await streams.readOne(stream, backoff.index);
    if (!isLeased(entry, leaseId)) return;
    if (retry === undefined) details.forgetError(entry);
    else details.noteError(entry, failureOf(retry));
  }

  /** Also returns false if the step has not failed, or if something stored may depend on its failure. */
  async storeReopened(stream: string, entry: Entry, step: NewStep, tail: number): Promise<boolean> {
    const { streams } = this.deps;
    const { leaseId } = entry;
    const { next, waits } = await streams.summaryOf(stream);
    if (next !== tail || !waits.failures.reopenableNames.includes(step.name) || !isLeased(entry, leaseId)) return false;
    // The worker is about to fail the job permanently. If it crashed before that, the next delivery would run the step again although
    // nobody has redriven the job. So this attempt first becomes the job's last.
    this.context.state.details.noteAttemptsMax(entry, 1);
    await this.context.store();
    return streams.append(stream, [step], tail);
  }

  /**
   * A step counts its own attempts, while its job stays at its first. This gives each job that is being rejected the count of the step
   * that has failed, for its dead letter. Returns null if there is none, so that other settlements await nothing.
   */
  countInRejections({ reject }: Settlement): Promise<unknown> | null {
    const { state, clock, queueId } = this.context;
    if (reject === undefined || !state.stepCleanups.isTracking) return null;
    const counts = reject.flatMap(({ receipt: text, failedStep }) => {
      const receipt = parseReceipt(text);
      if (!failedStep || receipt?.queueId !== queueId) return [];
      const entry = state.entries.find(receipt.streamId, receipt.offset);
      return entry !== undefined && isLeased(entry, receipt.leaseId) ? this.#count(entry, failedStep) : [];
    });
    return counts.length === 0 ? null : settlesWithin(clock, Promise.allSettled(counts), COUNT_WAIT_MS);
  }

  async #count(entry: Entry, failedStep: string): Promise<void> {
    const { owners, streams } = this.deps;
    const { leaseId } = entry;
    const owner = owners.ofEntry(entry);
    if (owner === null) return;
    const count = (await streams.summaryOf(streams.nameOf(owner.first))).attemptsOfFailedSteps.get(failedStep);
    if (count !== undefined && isLeased(entry, leaseId)) this.context.state.entries.takeAttemptsOfStep(entry, count);
  }
}

/** Returns the settings that decide a step's backoff. `firstMs` is the step's own first wait, if it has one. */
function withStepBackoff(settings: QueueSettings, firstMs: number | undefined): QueueSettings {
  if (firstMs === undefined) return settings;
  const grownMs = Math.min(OWN_BACKOFF_GROWTH_MAX * firstMs, STEP_WAIT_MS_MAX);
  return { ...settings, backoffMs: firstMs, backoffMaxMs: Math.max(settings.backoffMaxMs, grownMs) };
}

function failureOf(retry: NewStep): Failure {
  return { error: truncateError(parseFailedAttempt(retry).error.message), failedStep: retry.name.toWellFormed() };
}

function isLeased(entry: Entry, leaseId: number): boolean {
  return entry.state === "leased" && entry.leaseId === leaseId;
}
