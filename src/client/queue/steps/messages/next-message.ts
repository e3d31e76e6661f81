/**
 * Runs a `next`. It is a wait whose signal is the body of the next job of the same key. While the wait is open, the server offers that job
 * in its responses, and the worker takes it with a request of its own. If there is no schema, the server may also take the job itself, which
 * saves that request. `docs/reference/steps.md` has the protocol.
 *
 * Invariants:
 * - The worker takes a message only while the handler awaits this call and nothing else, and the delivery may go on.
 * - A message is taken only if its body passes the queue's schema. Otherwise it is declined, and runs by itself in its turn.
 * - A taken message is a stored record. If this delivery ends before the handler has it, the next one gets it. The job cannot succeed
 *   before that, and no newer message overtakes it (`unread-messages.ts`).
 */
import type { JobOffer } from "../../../../wire/jobs.ts";
import { bodyParserOf } from "../../core/body-parser.ts";
import { errorText } from "../../core/error-text.ts";
import { SnoozeError } from "../../core/message.ts";
import type { Operation } from "../core/operation.ts";
import { permanentIfRefused, recordLimitError, toWaitMs } from "../core/step-checks.ts";
import { type KnownStep, resultOf, type StepResult } from "../core/step-records.ts";
import { declinedMessageWarning, oldNodeWarning } from "../core/step-warnings.ts";
import { letPromisesSettle } from "../scheduling/result-order.ts";
import type { ScheduledSteps, StepScheduler, StepSchedulerDeps } from "../scheduling/step-scheduler.ts";
import { checkHasMailbox, describeNext, unawaitedNextError } from "./next-checks.ts";
import type { UnreadMessages } from "./unread-messages.ts";

/**
 * The server refuses a timeout while a message that came in time may be unread. The worker asks again after this long, so that the job
 * sleeps meanwhile. The backlog may need its slot.
 */
const TIMEOUT_PAUSE_MS = 1000;
/** During an upgrade, a node of 0.11.0 rejects the mark `forNext`. The job sleeps for this long, and uses no attempt. */
const UPGRADE_PAUSE_MS = 5000;

/** Runs the calls of `next` in one delivery. */
export class NextMessages {
  #hasTaken = false;
  /** The last offered body that has passed the schema, and what it became. A schema may have changed the body itself. */
  #accepted: { readonly body: unknown; readonly parsed: unknown } | null = null;

  constructor(
    private readonly deps: Pick<StepSchedulerDeps, "worker">,
    private readonly host: ScheduledSteps & { readonly scheduler: StepScheduler },
    private readonly unread: UnreadMessages,
  ) {}

  async run(next: Operation, timeoutMs: number): Promise<StepResult> {
    const { records, store, scheduler } = this.host;
    const ms = toWaitMs(next.name, timeoutMs);
    if (!next.isAwaited) await letPromisesSettle();
    if (!next.isAwaited) throw unawaitedNextError(next);
    store.requireRunning();
    const start = records.find("start", next.name) ?? (await this.#storeStart(next, ms));
    const end = records.find("end", next.name) ?? (await this.#awaitEnd(next, start.atMs + (start.ms ?? 0)));
    // Messages that are already there cause no pause, and a long run of them must not use up the handler's timeout.
    if (end.type === "signal") scheduler.restartTimeout();
    // A body that an earlier delivery has taken may fail a newer schema. That fails the attempt, as the job's own body would.
    return { ...resultOf(start, end), value: end.type === "signal" ? this.#valueOf(end) : undefined };
  }

  #valueOf({ value }: KnownStep): unknown {
    const accepted = this.#accepted;
    this.#accepted = null;
    return accepted !== null && accepted.body === value ? accepted.parsed : this.#parse(value);
  }

  #parse(body: unknown): unknown {
    const parse = bodyParserOf(this.host.delivery.job);
    return parse === undefined ? body : parse(body);
  }

  async #storeStart(next: Operation, ms: number): Promise<KnownStep> {
    const { delivery, budget, store } = this.host;
    checkHasMailbox(next, delivery.job);
    if (!budget.reserve(next)) throw recordLimitError(next.name);
    const takesAny = bodyParserOf(delivery.job) === undefined && !this.deps.worker.isStopped && this.unread.oldest === null;
    try {
      return await store.store(next, { type: "wait", name: next.name, ms, forNext: true, ...(takesAny && { takesAny }) });
    } catch (error) {
      // Only its text tells that rejection from others.
      if (!/forNext|takesAny/.test(errorText(error).replaceAll(next.name, ""))) throw error;
      delivery.warn(oldNodeWarning(describeNext(next)));
      throw new SnoozeError(UPGRADE_PAUSE_MS);
    }
  }

  async #awaitEnd(next: Operation, deadlineMs: number): Promise<KnownStep> {
    const { records, log, store, scheduler } = this.host;
    const findEnd = (): KnownStep | undefined => records.find("end", next.name);
    let untilMs = deadlineMs;
    for (;;) {
      await scheduler.waitUntilOver(next, untilMs);
      const unread = this.unread.oldest;
      if (findEnd() === undefined && unread !== null) await store.tryToStore(next, { type: "signal", name: next.name, takes: unread });
      else if (findEnd() === undefined && log.offer !== null) await this.#answer(next, log.offer);
      else if (log.serverNowMs >= untilMs) {
        await store.tryToStore(next, { type: "elapsed", name: next.name });
        untilMs = log.serverNowMs + TIMEOUT_PAUSE_MS;
      }
      const end = findEnd();
      if (end === undefined) continue;
      log.forgetOffers();
      return end;
    }
  }

  /** Takes or declines the offered job. The take fails if that job has been cancelled meanwhile. */
  async #answer(next: Operation, offer: JobOffer): Promise<void> {
    const { delivery, log, store } = this.host;
    // A stream of messages could keep a stopping worker from ending. It still takes one, so that every delivery gets further.
    if (this.deps.worker.isStopped && this.#hasTaken) throw new SnoozeError(0);
    // It could also keep the slot from other jobs, so the queue chooses again.
    if (offer.othersAreReady === true) throw new SnoozeError(0);
    try {
      this.#accepted = { body: offer.value, parsed: this.#parse(offer.value) };
    } catch (cause) {
      delivery.warn(declinedMessageWarning(describeNext(next), offer.ref, errorText(cause)), { cause });
      return permanentIfRefused(next.name, log.decline(offer));
    }
    this.#hasTaken = true;
    await store.tryToStore(next, { type: "signal", name: next.name, takes: offer });
  }
}
