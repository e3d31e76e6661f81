/**
 * Runs conversations as the client does: each turn has a reply, and a wait for the next job. At any point, the worker may fail or reject
 * the job, crash, or stall beyond its lease. It does so above all after a take whose response it has not got.
 */
import { utf8Decoder } from "../../../../src/lib/bytes.ts";
import type { LeasedJob, NewStep, Settlement, StepExchange } from "../../../../src/services/queues/definitions/queue-service.ts";
import { originOf } from "../../../../src/services/queues/definitions/record-headers.ts";
import { formatRef, type JobStep, NEXT_SUFFIX, refPrefixOf, STEP_LISTEN_MS_MAX, STEPS_VERSION } from "../../../../src/wire/jobs.ts";
import { isPlainKey, type Message } from "../../checkers/conversation-checker.ts";
import { ClientActor } from "../../clients/stage.ts";
import { CHAT_QUEUE, type ConversationStage } from "./conversation-stage.ts";

const TURNS_MAX = 6;
const WAIT_MS = 2500;
/** Much longer than a run. */
const REPLY_WAIT_MS = 86_400_000;
/** A worker abandons a delivery after this many requests for one record. */
const REQUESTS_MAX = 8;
const PAUSE_MS = 100;

/** How a delivery ends. A worker that abandons it lets its lease expire. */
type Halt = Settlement | "abandon";

interface Delivery {
  readonly job: Message;
  readonly ref: string;
  readonly receipt: string;
  readonly records: JobStep[];
  /** The server's time in the last response. */
  nowMs: number;
  offer: { readonly ref: string; readonly message: Message } | null;
  declined?: string;
}

export class ConversationWorker extends ClientActor {
  constructor(
    private readonly shared: ConversationStage,
    number: number,
  ) {
    super(shared.deps.stage, `conversation worker ${number}`, shared.options.thinkMs);
  }

  async act(): Promise<void> {
    if (!this.shared.isCreated) return;
    const askedAtMs = this.stage.world.nowMs;
    const request = { max: 2, waitMs: 1000, leaseMs: null, stepsVersion: STEPS_VERSION };
    const received = await this.shared.ask("receive", (queues, signal) => queues.receive(CHAT_QUEUE, request, signal));
    await Promise.all((received?.messages ?? []).map((leased) => this.#work(leased, askedAtMs)));
  }

  async #work(leased: LeasedJob, askedAtMs: number): Promise<void> {
    const { shared } = this;
    const { record, receipt, attempt, isRedelivered, steps } = leased;
    const body = utf8Decoder.decode(record.body ?? undefined);
    const job = shared.checker.byLabel(body.startsWith("{") ? JSON.parse(body).label : body);
    const ref = formatRef(refPrefixOf(CHAT_QUEUE), originOf(leased));
    // A rerun has another reference, and comes after later jobs of its key.
    shared.checker.sawDelivery(job, askedAtMs, attempt === 1 && !isRedelivered && ref === job.acknowledged?.ref);
    const delivery: Delivery = { job, ref, receipt, records: [], nowMs: steps?.nowMs ?? 0, offer: null };
    if (steps !== undefined) this.#noteRecords(delivery, steps.texts, askedAtMs);
    const isRead = steps !== undefined || (await this.#exchange(delivery, null)) === "running";
    const halt = isRead ? await this.#runHandler(delivery) : { release: [receipt] };
    if (halt === "abandon") return;
    const stale = await shared.ask(`${Object.keys(halt)} ${job.label} ${receipt}`, (queues) => queues.settle(CHAT_QUEUE, halt));
    if (halt.reject !== undefined) shared.rejected.push(ref);
    if (halt.ack !== undefined && stale?.length === 0) job.succeededAtMs = this.stage.world.nowMs;
  }

  /** The handler of a mixed key goes on after its first timeout, as a campaign does. */
  async #runHandler(delivery: Delivery): Promise<Halt> {
    let message: Message | undefined = delivery.job;
    for (let turn = 0; turn < TURNS_MAX; turn++) {
      const name = `message ${turn}${NEXT_SUFFIX}`;
      const ms = message?.expectsReply ? REPLY_WAIT_MS : WAIT_MS;
      const takesAny = isPlainKey(delivery.job.key) && this.prng.chance(0.5);
      const halt =
        (await this.#store(delivery, { type: "step", name: `reply ${turn}`, value: String(turn), ms: null })) ??
        (await this.#store(delivery, { type: "wait", name, value: null, ms, forNext: true, ...(takesAny && { takesAny }) })) ??
        (await this.#awaitEnd(delivery, name));
      if (halt !== null) return halt;
      const value = endOf(delivery, name)?.value as { label: string } | undefined;
      message = value && this.shared.checker.byLabel(value.label);
      if (message === undefined && (turn > 0 || isPlainKey(delivery.job.key))) break;
    }
    return { ack: [delivery.receipt] };
  }

  async #store(delivery: Delivery, step: NewStep): Promise<Halt | null> {
    for (let count = 0; !delivery.records.some(({ type, name }) => type === step.type && name === step.name); count++) {
      const mishap = await this.#drawMishap(delivery);
      if (mishap !== null) return mishap;
      if (count === REQUESTS_MAX || (await this.#exchange(delivery, step)) === "stale") return "abandon";
    }
    return null;
  }

  async #awaitEnd(delivery: Delivery, name: string): Promise<Halt | null> {
    const start = delivery.records.find((record) => record.type === "wait" && record.name === name);
    const untilMs = (start?.atMs ?? 0) + (start?.ms ?? 0);
    for (let count = 0; endOf(delivery, name) === undefined; count++) {
      if (count === REQUESTS_MAX) return { release: [delivery.receipt] };
      const leftMs = untilMs - delivery.nowMs;
      let status: StepExchange["status"] | null;
      if (delivery.offer !== null) status = await this.#takeOrDecline(delivery, name, delivery.offer);
      else if (leftMs <= 0) status = await this.#timeOut(delivery, name, untilMs);
      else if (count === 0) status = await this.#listen(delivery);
      else return { snooze: [{ receipt: delivery.receipt, delayMs: leftMs }] };
      if (status === "stale") return "abandon";
      // After a request without a response, the worker often makes no further one about the steps.
      if (status === null && !this.stage.isOver && this.prng.chance(0.6)) return this.#drawFailure(delivery);
    }
    return null;
  }

  #takeOrDecline(delivery: Delivery, name: string, offer: NonNullable<Delivery["offer"]>): Promise<StepExchange["status"] | null> {
    if (offer.message.kind === "json") return this.#exchange(delivery, { type: "signal", name, value: null, ms: null, took: offer.ref });
    delivery.declined = offer.ref;
    this.stage.world.trace.count("conversation declines a message");
    return this.#exchange(delivery, null);
  }

  async #timeOut(delivery: Delivery, name: string, untilMs: number): Promise<StepExchange["status"] | null> {
    const { world } = this.stage;
    const askedAtMs = world.nowMs;
    const status = await this.#exchange(delivery, { type: "elapsed", name, value: null, ms: null }, () => {
      this.shared.checker.sawTimeout({ taker: delivery.job, askedAtMs, respondedAtMs: world.nowMs, untilMs });
      world.trace.count("conversation times out");
    });
    if (status !== "running" || endOf(delivery, name) !== undefined) return status;
    if (delivery.offer === null) await this.sleep(PAUSE_MS);
    else world.trace.count("conversation gets a message instead of its timeout");
    return status;
  }

  async #listen(delivery: Delivery): Promise<StepExchange["status"] | null> {
    const { job, ref, receipt, records, declined } = delivery;
    const askedAtMs = this.stage.world.nowMs;
    const request = { receipt, from: records.length, step: null, declined, waitMs: this.prng.between(1, STEP_LISTEN_MS_MAX) };
    const [response = null] = (await this.shared.askJobs(`listen ${job.label}`, (jobs) => jobs.exchangeStepBatch([[ref, request]]))) ?? [];
    if (response === null || response === "open") return "running";
    this.#noteResponse(delivery, response, response.steps, askedAtMs);
    return response.status;
  }

  /** Returns null if the request has failed. */
  async #exchange(delivery: Delivery, step: NewStep | null, onStored = (): void => {}): Promise<StepExchange["status"] | null> {
    const { job, ref, receipt, records, declined, offer } = delivery;
    const askedAtMs = this.stage.world.nowMs;
    const request = { receipt, from: records.length, step, declined };
    const detail = `exchange ${job.label} ${receipt} from ${request.from} ${step?.type ?? "nothing"}`;
    const response = await this.shared.askJobs(detail, (jobs) => jobs.exchangeSteps(ref, request));
    if (response === null) return null;
    if (response.stored) onStored();
    const value = step?.took === undefined ? undefined : { label: offer?.message.label };
    const texts = response.stored ? [JSON.stringify({ ...step, value, atMs: response.nowMs })] : response.steps;
    this.#noteResponse(delivery, response, texts, askedAtMs);
    return response.status;
  }

  #noteResponse(delivery: Delivery, { status, nowMs, offer }: StepExchange, texts: readonly string[], askedAtMs: number): void {
    const { checker } = this.shared;
    // A stale worker may get only some of the records, or none.
    this.#noteRecords(delivery, texts, status === "running" ? askedAtMs : Number.NEGATIVE_INFINITY);
    delivery.nowMs = nowMs;
    delivery.offer = offer === undefined ? null : { ref: offer.ref, message: checker.byLabel(JSON.parse(offer.value).label) };
    if (delivery.offer !== null) checker.sawOffer(delivery.job, delivery.offer.message, askedAtMs);
  }

  #noteRecords({ job, records }: Delivery, texts: readonly string[], askedAtMs: number): void {
    records.push(...texts.map((text) => JSON.parse(text)));
    this.shared.checker.sawRecords(job, records, askedAtMs);
  }

  async #drawMishap(delivery: Delivery): Promise<Halt | null> {
    const { prng } = this;
    const { stallChance, crashChance, failChance, settings } = this.shared.options;
    if (this.stage.isOver) return null;
    if (prng.chance(stallChance / 4)) await this.sleep(settings.leaseMs * prng.magnitude(0.5, 2));
    if (prng.chance(crashChance / 8)) return "abandon";
    return prng.chance(failChance / 4) ? this.#drawFailure(delivery) : null;
  }

  #drawFailure({ job, receipt }: Delivery): Halt {
    const failure = [{ receipt, error: "failed" }];
    return isPlainKey(job.key) || this.prng.chance(0.3) ? { retry: failure } : { reject: failure };
  }
}

function endOf({ records }: Delivery, name: string): JobStep | undefined {
  return records.find((record) => record.name === name && (record.type === "signal" || record.type === "elapsed"));
}
