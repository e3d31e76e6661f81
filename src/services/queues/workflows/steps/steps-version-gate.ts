/**
 * Keeps a job from the receivers that cannot replay its steps (`STEPS_VERSION`). A worker of version 1 would ignore the failure of "ship",
 * and ship an order that has been refunded. One of version 2 would end a job without handling the messages that it has taken, or let it die
 * of its more than 1,000 records.
 *
 * Only its steps show which version a job needs, so they are read whenever such a receiver has reserved a job with steps. The job is then
 * put back with a short delay, which uses no attempt, until a newer worker happens to reserve it. Its error says why it waits.
 */
import { isPicoError } from "../../../../lib/errors.ts";
import { STEPS_VERSION } from "../../../../wire/jobs.ts";
import { noteOrigin } from "../../core/context.ts";
import { type Found, isStored } from "../../core/records.ts";
import type { ReceiveRequest } from "../../definitions/queue-service.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { VERSION_2_RECORDS_MAX } from "./step-limits.ts";
import type { StepOwners } from "./step-owners.ts";
import type { StepStreams } from "./step-streams.ts";
import type { StepSummary } from "./step-summaries.ts";

const DELAY_MS_MIN = 1000;
/** The jobs that are put back become ready again at least this far apart. That bounds the work, however many they are. */
const SPACING_MS = 2;
/** The error is stored with the job, and other releases give other reasons after these words. */
const WAITS_FOR_WORKER = "the job waits for a newer worker";

/** Returns the version that a receiver needs for these steps, and what a lower one cannot replay. Returns null if any will do. */
function requirementOf({ waits, limitedCount }: StepSummary): { readonly version: number; readonly subject: string } | null {
  if (waits.hasWaitedForNext) return { version: 3, subject: "its waits for messages, as in a batch or a plain receive" };
  if (limitedCount > VERSION_2_RECORDS_MAX) return { version: 3, subject: `more than ${VERSION_2_RECORDS_MAX} records` };
  return waits.failures.hasAny ? { version: 2, subject: "its failed steps" } : null;
}

export class StepsVersionGate {
  /** The monotonic time at which the job that was put back last is due. */
  #lastDueAtMs = 0;

  constructor(
    private readonly context: JobStreamsContext,
    private readonly owners: StepOwners,
    private readonly streams: StepStreams,
  ) {}

  /**
   * Checks the entries that a receive has reserved but not yet leased, and resolves with the delays of those that must be put back. Returns
   * null if no steps need to be read.
   */
  screen(records: ReadonlyMap<Entry, Found>, { stepsVersion = 1 }: ReceiveRequest): Promise<ReadonlyMap<Entry, number>> | null {
    if (!this.context.state.stepCleanups.isTracking) return null;
    if (stepsVersion >= STEPS_VERSION) {
      for (const entry of records.keys()) this.#forgetWait(entry);
      return null;
    }
    const streamsByEntry = new Map<Entry, string>();
    for (const [entry, record] of records) {
      if (!isStored(record) || entry.state !== "reserved") continue;
      noteOrigin(this.context, entry, record);
      const owner = this.owners.ofEntry(entry);
      const stream = owner === null ? null : this.streams.nameOf(owner.first);
      if (stream !== null && this.streams.mayExistSoon(stream)) streamsByEntry.set(entry, stream);
    }
    return streamsByEntry.size === 0 ? null : this.#findDelays(streamsByEntry, stepsVersion);
  }

  async #findDelays(streamsByEntry: ReadonlyMap<Entry, string>, stepsVersion: number): Promise<ReadonlyMap<Entry, number>> {
    const delaysMs = new Map<Entry, number>();
    const checks = Array.from(streamsByEntry, async ([entry, stream]) => {
      if (await this.#mustWait(entry, stream, stepsVersion)) delaysMs.set(entry, this.#nextDelayMs());
    });
    await Promise.all(checks);
    return delaysMs;
  }

  async #mustWait(entry: Entry, stream: string, stepsVersion: number): Promise<boolean> {
    try {
      // The lock waits for a failure that the previous delivery is still storing.
      const needed = requirementOf(await this.streams.withLock(stream, () => this.streams.summaryOf(stream)));
      if (needed === null || needed.version <= stepsVersion) {
        this.#forgetWait(entry);
        return false;
      }
      const reason = `a receive without stepsVersion ${needed.version} cannot replay ${needed.subject}`;
      if (entry.state === "reserved") this.#noteWait(entry, `${WAITS_FOR_WORKER}, because ${reason}`);
      return true;
    } catch (error) {
      // The worker could not read the steps now either.
      if (isPicoError(error)) return true;
      throw error;
    }
  }

  #nextDelayMs(): number {
    const nowMs = this.context.clock.monotonicMs();
    this.#lastDueAtMs = Math.max(nowMs + DELAY_MS_MIN, this.#lastDueAtMs + SPACING_MS);
    return Math.ceil(this.#lastDueAtMs - nowMs);
  }

  /** This and `#forgetWait` keep `failedStep`, which may name an invalid signal (`signal-replacement.ts`). */
  #noteWait(entry: Entry, error: string): void {
    const { state, warnings } = this.context;
    state.details.noteError(entry, { error, failedStep: state.details.of(entry)?.failedStep });
    warnings.logOnce("workersTooOld");
  }

  #forgetWait(entry: Entry): void {
    const { details } = this.context.state;
    const known = details.of(entry);
    if (known?.error?.startsWith(WAITS_FOR_WORKER) === true) details.set(entry, { ...known, error: null });
  }
}
