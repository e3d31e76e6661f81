/** Runs the programs of jobs as the client does. At any point it may fail the job or a step, crash, or stall beyond its lease. */
import type { NewStep, Settlement } from "../../../../src/services/queues/definitions/queue-service.ts";
import type { JobStep } from "../../../../src/wire/jobs.ts";
import { StepFailures } from "../../../../src/wire/step-failures.ts";
import { findRecord, type Instruction, KINDS } from "../../checkers/step-checker.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import type { StepDelivery, StepRequests } from "../../clients/step-requests.ts";
import type { QueueOptions } from "../../scenario/queue-options.ts";

/** A worker abandons a delivery after this many requests for one record. */
const REQUESTS_MAX = 5;
/** That a job dies after its last step, which leaves a rerun the most to keep and to drop. */
const LATE_DEATH_CHANCE = 0.5;
const STEP_FAILURE_CHANCE = 0.3;
const STEP_ATTEMPTS_MAX = 2;
const OLDER_WORKER_CHANCE = 0.15;

/** How a delivery ends before its program does. A worker that abandons it lets its lease expire. */
type Halt = Settlement | "abandon";

export class StepWorker extends ClientActor {
  #valueCount = 0;

  constructor(
    stage: Stage,
    name: string,
    private readonly options: QueueOptions,
    private readonly requests: StepRequests,
  ) {
    super(stage, name, options.thinkMs);
  }

  protected async act(): Promise<void> {
    const { queue } = this.requests;
    if (queue !== null) await this.workOnce(queue);
  }

  /** Returns whether there was a job. */
  async workOnce(queue: string): Promise<boolean> {
    const isOlderWorker = !this.stage.isOver && this.prng.chance(OLDER_WORKER_CHANCE);
    const deliveries = await this.requests.receive(queue, 3, { isOlderWorker });
    await Promise.all(deliveries.map((delivery) => this.#work(delivery)));
    return deliveries.length > 0;
  }

  async #work(delivery: StepDelivery): Promise<void> {
    let halt: Halt | null = (await this.requests.exchange(delivery, null)) === "running" ? null : { release: [delivery.receipt] };
    for (const instruction of delivery.job.program) {
      halt ??= await (instruction.type === "step" ? this.#step(delivery, instruction) : this.#wait(delivery, instruction));
    }
    if (!this.stage.isOver && this.prng.chance(LATE_DEATH_CHANCE)) halt ??= { reject: [{ receipt: delivery.receipt, error: "reject" }] };
    if (halt !== "abandon") await this.requests.settle(delivery, halt ?? { ack: [delivery.receipt] });
  }

  async #step(delivery: StepDelivery, { name }: Instruction): Promise<Halt | null> {
    const failures = failuresOf(delivery);
    if (failures.failureIndexOf(name) !== null) return this.#catch(delivery, name);
    if (findRecord(delivery.records, "value", name) !== undefined) return null;
    const delayMs = (failures.retryAtMsOf(name) ?? 0) - delivery.nowMs;
    if (delayMs > 0) return { snooze: [{ receipt: delivery.receipt, delayMs }] };
    const mishap = await this.#drawMishap(delivery);
    if (mishap !== null) return mishap;
    const fails = !delivery.isOlderWorker && !this.stage.isOver && this.prng.chance(STEP_FAILURE_CHANCE);
    const isStored = await (fails ? this.#storeFailure(delivery, name) : this.#storeValue(delivery, name));
    return isStored ? this.#step(delivery, { type: "step", name, ms: null }) : "abandon";
  }

  /** The handler compensates the failure and goes on, or dies of it. */
  async #catch(delivery: StepDelivery, name: string): Promise<Halt | null> {
    const { prng } = this;
    if (this.stage.isOver || prng.chance(0.5)) return (await this.#storeValue(delivery, `undo ${name}`)) ? null : "abandon";
    // It asks even after a compensation, when the server must refuse.
    await this.requests.exchange(delivery, { type: "reopened", name, value: null, ms: null });
    return prng.chance(0.3) ? "abandon" : { reject: [{ receipt: delivery.receipt, error: "failed", failedStep: name }] };
  }

  async #storeValue(delivery: StepDelivery, name: string): Promise<boolean> {
    // Each run of a function has another value.
    const value = JSON.stringify(`${this.name} value ${this.#valueCount++}`);
    return (await this.#store(delivery, { type: "step", name, value, ms: null })) !== null;
  }

  /** Returns false if the worker must not go on. If the response brings other records instead, the step simply runs again. */
  async #storeFailure(delivery: StepDelivery, name: string): Promise<boolean> {
    const attempt = failuresOf(delivery).attemptCountOf(name) + 1;
    const value = JSON.stringify({ attempt, error: { name: "Error", message: `${this.name} error ${this.#valueCount++}` } });
    const type = attempt < STEP_ATTEMPTS_MAX ? "retry" : "failed";
    return (await this.requests.exchange(delivery, { type, name, value, ms: null })) === "running";
  }

  async #wait(delivery: StepDelivery, instruction: Instruction): Promise<Halt | null> {
    const { name } = instruction;
    const hasEnded = (): boolean => findRecord(delivery.records, "end", name) !== undefined;
    if (hasEnded()) return null;
    const start = await this.#store(delivery, { ...instruction, value: null });
    if (start === null) return "abandon";
    if (hasEnded()) return null;
    const delayMs = start.atMs + (start.ms ?? 0) - delivery.nowMs;
    if (delayMs <= 0) return (await this.#store(delivery, { type: "elapsed", name, value: null, ms: null })) === null ? "abandon" : null;
    // A signal that comes now finds the job leased, and its worker about to put it to sleep.
    await this.sleep(this.prng.around(this.options.thinkMs));
    return { snooze: [{ receipt: delivery.receipt, delayMs }] };
  }

  async #drawMishap({ receipt }: StepDelivery): Promise<Halt | null> {
    const { prng, options } = this;
    if (this.stage.isOver) return null;
    if (prng.chance(options.stallChance)) await this.sleep(options.settings.leaseMs * prng.magnitude(0.5, 2));
    if (prng.chance(options.crashChance / 2)) return "abandon";
    if (!prng.chance(options.failChance)) return null;
    return prng.chance(0.5) ? { retry: [{ receipt, error: "retry" }] } : { reject: [{ receipt, error: "reject" }] };
  }

  /** Returns the record that counts, which may be another writer's. Returns null if the worker must not go on. */
  async #store(delivery: StepDelivery, step: NewStep): Promise<JobStep | null> {
    for (let count = 0; ; count++) {
      const record = findRecord(delivery.records, KINDS[step.type], step.name);
      if (record !== undefined) return record;
      if (count === REQUESTS_MAX || (await this.requests.exchange(delivery, step)) === "stale") return null;
    }
  }
}

function failuresOf({ records }: StepDelivery): StepFailures {
  const failures = new StepFailures();
  for (const [index, record] of records.entries()) failures.add(record, index);
  return failures;
}
