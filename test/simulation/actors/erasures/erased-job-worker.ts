/** Works on the queue whose source is erased, and lists its jobs and dead letters. It is slower than the writers, so the queue reads ahead of it. */
import type { SentJob, Settlement } from "../../../../src/services/queues/definitions/queue-service.ts";
import { describeRecord, type MarkedRecord } from "../../model/erasures/erasure-model.ts";
import { ERASED_QUEUE, ERASED_SOURCE } from "../../scenario/erasure-options.ts";
import { ErasureActor, type ErasureStage } from "./erasure-stage.ts";

const RETRY_DELAY_MS_MAX = 60_000;
const LISTED_JOBS_MAX = 100;
const DRAIN_JOBS_MAX = 50;
const DRAIN_WAIT_MS = 2000;
/** Longer than a delay, a lease and all the steps of the database's clock. */
const DRAIN_MS_MAX = 15 * 60_000;

export class ErasedJobWorker extends ErasureActor {
  constructor(shared: ErasureStage) {
    super(shared, "worker of erased jobs", shared.options.thinkMs * 2);
  }

  protected async act(): Promise<void> {
    if (!this.shared.createdNames.includes(ERASED_SOURCE)) return;
    const { prng } = this;
    if (prng.chance(0.3)) await (prng.chance(0.7) ? this.#list() : this.#listDeadLetters());
    else if (prng.chance(0.05)) await this.askAnyNode("redrive erased jobs", "", ({ queues }) => queues.redrive(ERASED_QUEUE));
    else await this.#work(prng.between(1, 2), 0);
  }

  async listAndWork(): Promise<void> {
    await Promise.all([this.#list(), this.#listDeadLetters(), this.#work(this.prng.between(5, 20), 0)]);
  }

  /** Checks that every job that is not erased runs, and that the queue then counts none. Call it once the faults have ended. */
  async drain(): Promise<void> {
    const { world } = this.stage;
    const { model, reads } = this.shared;
    const endMs = world.nowMs + DRAIN_MS_MAX;
    while (!(await this.#isEmpty())) {
      world.check(world.nowMs < endMs, () => "the queue of erased jobs never becomes empty, though all faults have ended");
      await this.#work(DRAIN_JOBS_MAX, DRAIN_WAIT_MS);
    }
    for (const record of model.recordsOf(ERASED_SOURCE)) {
      world.check(!reads.mustStay(record), () => `the job ${describeRecord(record)} was never delivered`);
    }
  }

  async #isEmpty(): Promise<boolean> {
    const response = await this.askAnyNode("describe erased jobs", "", ({ queues }) => queues.describe(ERASED_QUEUE));
    return response.kind === "value" && response.value.ready + response.value.leased + response.value.delayed === 0;
  }

  async #work(max: number, waitMs: number): Promise<void> {
    const { prng } = this;
    const sentMs = this.stage.world.nowMs;
    const response = await this.askAnyNode("receive erased jobs", "", ({ queues }) =>
      queues.receive(ERASED_QUEUE, { max, waitMs, leaseMs: null }, new AbortController().signal),
    );
    if (response.kind !== "value" || response.value.messages.length === 0) return;
    const jobs = response.value.messages;
    const records = jobs.map((job) => this.#saw("delivery", sentMs, job));
    const receipts = jobs.map(({ receipt }) => receipt);
    const retry = receipts.map((receipt) => ({ receipt, delayMs: prng.below(RETRY_DELAY_MS_MAX) }));
    const reject = receipts.map((receipt) => ({ receipt }));
    // An empty settlement lets the leases expire.
    const settlement: Settlement = this.stage.isOver || prng.chance(0.6) ? { ack: receipts } : prng.pick([{ retry }, { reject }, {}]);
    for (const record of records) {
      record.isDelivered = true;
      record.isRejected ||= settlement.reject !== undefined;
    }
    await this.askAnyNode("settle erased jobs", "", ({ queues }) => queues.settle(ERASED_QUEUE, settlement));
  }

  async #list(): Promise<void> {
    const state = this.prng.pick(["ready", "ready", "leased", "delayed"] as const);
    const sentMs = this.stage.world.nowMs;
    const response = await this.askAnyNode("list erased jobs", state, ({ queues }) =>
      queues.jobs(ERASED_QUEUE).list(state, null, LISTED_JOBS_MAX),
    );
    for (const job of response.kind === "value" ? response.value.messages : []) {
      // A leased job that has lost its record is still listed, because its worker has it.
      const isEmpty = state === "leased" && job.record.key === null && job.record.body === null;
      if (!isEmpty) this.#saw("listing", sentMs, job);
    }
  }

  async #listDeadLetters(): Promise<void> {
    const sentMs = this.stage.world.nowMs;
    const response = await this.askAnyNode("list erased dead letters", "", ({ queues }) =>
      queues.deadLetters(ERASED_QUEUE, null, LISTED_JOBS_MAX),
    );
    for (const letter of response.kind === "value" ? response.value.messages : []) {
      this.#saw("list of dead letters", sentMs, letter);
      this.stage.world.trace.count("dead letter of an erased source listed");
    }
  }

  #saw(what: string, sentMs: number, { record }: SentJob): MarkedRecord {
    return this.shared.reads.sawRecord({ what: `queue's ${what}`, name: ERASED_SOURCE, sentMs }, 0, record);
  }
}
