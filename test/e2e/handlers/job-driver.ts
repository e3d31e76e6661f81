/** Plays the outside world for one job: it signals and cancels it, takes its lease away, and watches it until it ends or is stuck. */
import type { JobStatus, PicoJob, PicoQueue } from "../../../src/client/index.ts";
import { LEASE_EXPIRED } from "../../../src/services/queues/state/entries/entries.ts";
import type { Children } from "./children.ts";
import type { HandlerEvent } from "./events.ts";
import { beforeFirstError, type History, ofType } from "./history.ts";
import type { Mailbox } from "./mailbox.ts";
import { type Call, flatten, HOUR_MS, isCall, LAST_STEP, type Wait } from "./program.ts";

const LOOKUP_INTERVAL_MS = 400;
/** A job is taken to be stuck only after this many lookups without an event, because its last events may still be in the worker's pipe. */
const STUCK_LOOKUPS = 8;
/** A delivery that neither ends nor sleeps shows only as silence. The longest step takes 9 s. */
const SILENT_LOOKUPS_MAX = 150;
/** A queue's upkeep, every 10 s, makes up for a lost notice between a parent and a child. This is time for two. */
const UPKEEP_LOOKUPS = 55;
const LATE_LOOKUPS = 13;
const DELIVERIES_MAX = 60;
/** A step fails again in a worker that has replaced a killed one, so its job may need a second redrive. */
const REDRIVES_MAX = 2;
const REJECTION = "rejected for a rerun";

export class JobDriver {
  readonly #ref: string;
  readonly #job: PicoJob;
  /** The same job by the reference that its sender has, which must reach it after any rerun. */
  readonly #sent: PicoJob;
  readonly #requests: Promise<unknown>[] = [];
  #silentLookups = 0;
  #isOver = false;
  #isRejected = false;

  constructor(
    private readonly queue: PicoQueue,
    { ref, sentRef }: { readonly ref: string; readonly sentRef: string },
    private readonly history: History,
    private readonly children: Children,
    private readonly mailbox: Mailbox,
  ) {
    this.#ref = ref;
    this.#job = queue.job(ref);
    this.#sent = queue.job(sentRef);
  }

  onEvent(event: HandlerEvent): void {
    const { history } = this;
    history.events.push(event);
    this.#silentLookups = 0;
    const delayMs = history.instructions.get(event.name)?.signal;
    if (event.type === "call" && typeof delayMs === "number") setTimeout(() => this.#signal(event.name), delayMs);
    for (const name of history.lostNames([event])) if (history.instructions.get(name)?.signal === "lost") this.#signal(name);
    this.children.onEvent(event);
    if (event.type === "caught" && event.step !== undefined) this.#requests.push(this.#checkStored(event));
    if (event.type === "run" && event.attempt > 1) this.#requests.push(this.#readRetries());
    const { cancelAfterMs } = history.case;
    if (cancelAfterMs !== undefined && isCall(history.instructions.get(event.name))) setTimeout(() => this.#cancel(), cancelAfterMs);
    const diesAfterResults = history.case.reruns?.[0]?.diesAfterResults;
    if (diesAfterResults === undefined || (event.type !== "call" && event.type !== "result")) return;
    if (event.name === LAST_STEP.name || ofType(history.events, "result").length >= diesAfterResults) this.#reject(event.delivery);
  }

  async drive(): Promise<History> {
    const { history } = this;
    for (const [name, { signal }] of history.instructions) if (signal === "early") this.#signal(name);
    if (history.case.releaseAfterMs !== undefined) setTimeout(() => this.#releaseLease(), history.case.releaseAfterMs);
    while (!this.#isOver) {
      await Bun.sleep(LOOKUP_INTERVAL_MS);
      await Promise.all(this.#requests);
      await this.#lookUp();
    }
    await Promise.all(this.#requests);
    // The children of a dead job are checked with those of its last replacement.
    if (history.hasDied) return history;
    if (history.succeededIn === null) await this.#job.cancel();
    await this.#checkChildren();
    return history;
  }

  async #lookUp(): Promise<void> {
    const { deliveries } = this.history;
    this.#silentLookups += 1;
    if (this.#silentLookups > SILENT_LOOKUPS_MAX) return this.#giveUp(9, "the job neither ends nor sleeps");
    if (deliveries.length > DELIVERIES_MAX) return this.#giveUp(9, "the job is delivered again and again");
    // If the last delivery was killed, an earlier one may have stored the result, so that no handler runs again.
    const hasEnded = ofType(deliveries.at(-1) ?? [], "end").length > 0;
    if (!hasEnded && !this.#isRejected && this.#silentLookups < STUCK_LOOKUPS) return;
    const status = await this.#job.describe();
    // A later line says how many messages the job has taken.
    if (status.state === "dead" && status.error.split("\n")[0] !== REJECTION) {
      return this.history.case.mayDie ? this.#redrive(status) : this.#giveUp(9, `the job is dead: ${status.error}`);
    }
    if (status.state === "dead") {
      this.history.hasDied = true;
      this.#isOver = true;
    } else if (status.state === "done") {
      if (status.outcome !== "cancelled" || this.history.cancelledAtMs === null) this.history.succeededIn = await this.#sent.result();
      this.#isOver = true;
    } else if (hasEnded && status.state === "delayed" && status.dueAtMs > Date.now() + HOUR_MS / 2) await this.#wake(status);
  }

  /**
   * A job whose failure is final dies after each redrive. A refund makes it so, and so may any step that the handler runs while
   * the failure is waiting to be awaited.
   */
  async #redrive({ failedStep, attempts, error }: JobStatus): Promise<void> {
    const { history } = this;
    history.deaths.push({ failedStep, attempts, hasExpired: error === LEASE_EXPIRED, atMs: Date.now() });
    this.#silentLookups = 0;
    // It fails once more in a worker that runs beside that one.
    if (history.deaths.length <= REDRIVES_MAX + (history.case.isJoinedByRelease ? 1 : 0)) {
      await this.#job.retry();
      return;
    }
    // A pool of threads waits for a failed step's siblings, so its handler raises too late to show that they have not used the failure.
    const hasThreads = history.events.some(({ ordering }) => ordering === "head start");
    const mayHaveGoneOn = flatten(history.case.program).some(
      (each) => each.undoneBy || each.isForgotten || each.op === "start" || (hasThreads && each.op === "all"),
    );
    if (mayHaveGoneOn) this.#isOver = true;
    else this.#giveUp(22, `redrives have not repeated ${failedStep}`);
  }

  /** A job that has ended has no records left. */
  async #checkStored({ name, step }: HandlerEvent): Promise<void> {
    const records = await this.#job.steps();
    const isStored = records.length === 0 || records.some((record) => record.type === "failed" && record.name === step);
    // After a rerun, the reference leads to the new job's records.
    if (!isStored && !this.#isRejected) this.history.violations.push({ law: 17, text: `${name} ran, but ${step} has no stored failure` });
  }

  async #readRetries(): Promise<void> {
    const records = await this.#job.steps();
    // After a rerun, the reference leads to the new job's records.
    if (this.#isRejected) return;
    for (const [position, { type, name, value, ms }] of records.entries()) {
      if (type === "retry") this.history.retries.set(position, { name, attempt: value.attempt, ms });
    }
  }

  /** Answers only a wait or a call that matters. Any other answer would rescue a job that sleeps for a wait that has lost. */
  async #wake(status: JobStatus): Promise<void> {
    const { history } = this;
    const records = await this.#job.steps();
    if (this.#silentLookups === 0) return;
    const events = beforeFirstError(history.deliveries.at(-1));
    if (history.openLeavesThatMatter(events).some(({ op }) => op === "next")) return this.#answerNext();
    const needed = history.openLeavesThatMatter(events).filter((leaf) => leaf.op === "wait" || isCall(leaf));
    const answered = needed.filter(({ name }) => history.isAnswered(name));
    if (needed.length > 0 && answered.length === 0) {
      const names = needed.map(({ name }) => name);
      this.#checkShownWait(status, records, history.lostNames(events), names);
      this.#answer(needed[history.case.seed % needed.length]);
    } else if (answered.length > 0 && answered.every(isCall)) {
      this.#checkEndedCalls(answered);
    } else if (this.#silentLookups < STUCK_LOOKUPS) return;
    else if (needed.length > 0) this.#giveUp(9, "the job sleeps although it has a signal");
    else if (history.hasHeldStep(events)) this.#isOver = true;
    else this.#giveUp(9, `the job sleeps for ${status.wait?.name ?? status.call}, which does not matter`);
  }

  async #answerNext(): Promise<void> {
    const text = "the job sleeps although a message waits for it";
    if (!(await this.mailbox.sendUnlessOneWaits())) this.#silentLookups = 0;
    else if (this.#silentLookups > UPKEEP_LOOKUPS) this.#giveUp(28, text);
    else if (this.#silentLookups > LATE_LOOKUPS) this.history.violations.push({ law: 6, text });
  }

  #checkShownWait({ wait, waits }: JobStatus, records, lost: Set<string>, needed: string[]): void {
    const startOf = (name: string) => records.findIndex((record) => record.type === "wait" && record.name === name);
    const unlisted = needed.find((name) => startOf(name) >= 0 && waits?.every((listed) => listed.name !== name));
    if (unlisted !== undefined) this.history.violations.push({ law: 8, text: `${unlisted} is not among the open waits` });
    const later = wait && lost.has(wait.name) ? needed.find((name) => startOf(name) > startOf(wait.name)) : undefined;
    if (later !== undefined) this.history.violations.push({ law: 8, text: `${wait.name} is shown instead of ${later}` });
  }

  #checkEndedCalls(calls: Call[]): void {
    const { history } = this;
    for (const { name } of calls) {
      const lookups = Math.min(this.#silentLookups, (Date.now() - history.answeredAtMs(name)) / LOOKUP_INTERVAL_MS);
      const text = `the job sleeps although the children of ${name} have ended`;
      if (lookups > UPKEEP_LOOKUPS) this.#giveUp(10, text);
      else if (lookups > LATE_LOOKUPS) history.violations.push({ law: 6, text });
    }
  }

  async #checkChildren(): Promise<void> {
    const { history } = this;
    const findOrphans = async () => (await this.children.findOpen()).filter(({ call }) => !history.mayHaveLostCall(call));
    let orphans = await findOrphans();
    for (let lookups = 0; orphans.length > 0 && lookups < UPKEEP_LOOKUPS; lookups++) {
      await Bun.sleep(LOOKUP_INTERVAL_MS);
      orphans = await findOrphans();
    }
    for (const { name } of orphans) history.violations.push({ law: 12, text: `${name} has outlived its parent` });
    for (const name of await this.children.cancelOriginals()) history.violations.push({ law: 13, text: `the original of ${name} is gone` });
  }

  #answer(leaf: Wait | Call): void {
    this.#silentLookups = 0;
    if (isCall(leaf)) this.children.answer(leaf.name);
    else this.#signal(leaf.name);
  }

  #signal(name: string | undefined): void {
    if (name === undefined || this.#isOver || this.history.signals.has(name)) return;
    const signal = { value: `signal for ${name} of ${this.#ref}`, sentAtMs: Date.now() };
    this.history.signals.set(name, signal);
    this.#silentLookups = 0;
    const send = async () => {
      if (await this.#sent.signal(name, signal.value)) signal.acceptedAtMs = Date.now();
    };
    this.#requests.push(send());
  }

  #releaseLease(): void {
    const receipt = ofType(this.history.events, "begin").at(-1)?.delivery;
    if (receipt !== undefined && !this.#isOver) this.#requests.push(this.queue.settle({ release: [receipt] }));
  }

  #reject(receipt: string): void {
    if (this.#isOver) return;
    this.#isRejected = true;
    this.#requests.push(this.queue.settle({ reject: [{ receipt, error: REJECTION }] }));
  }

  #cancel(): void {
    if (this.#isOver || this.history.cancelledAtMs !== null) return;
    this.history.cancelledAtMs = Date.now();
    this.#requests.push(this.#job.cancel());
  }

  #giveUp(law: number, text: string): void {
    this.history.violations.push({ law, text });
    this.#isOver = true;
  }
}
