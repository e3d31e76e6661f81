/** Runs the jobs of one queue, and leaves markers in all that a worker can store. It may stall, and go on with a job that has been erased. */
import type { LeasedJob, NewStep, Settlement } from "../../../../src/services/queues/definitions/queue-service.ts";
import { firstOriginOf, originOf, textHeader, wantsOutput } from "../../../../src/services/queues/definitions/record-headers.ts";
import { formatRef, NEXT_SUFFIX, PARENT_HEADER, refPrefixOf, STEPS_VERSION } from "../../../../src/wire/jobs.ts";
import { markersIn } from "../../checkers/erased-jobs-checker.ts";
import type { JobRun } from "../../model/erasures/job-model.ts";
import { CHILDREN, DAY_MS, ORDERS, type QueuePlan, SHARED_LETTERS } from "../../scenario/job-erasure-options.ts";
import { JobErasureActor, type JobErasureStage } from "./job-erasure-stage.ts";

const JOBS_MAX = 4;
const RECEIVE_WAIT_MS = 2000;
const NAP_MS = 15_000;
/** Often longer than an erasure. */
const STALL_MS = 60_000;

interface Delivery {
  readonly run: JobRun;
  readonly ref: string;
  readonly receipt: string;
  readonly hasOutput: boolean;
  /** The number of step records that the worker has seen. */
  stepCount: number;
}

export class MarkedWorker extends JobErasureActor {
  constructor(
    shared: JobErasureStage,
    private readonly plan: QueuePlan,
  ) {
    super(shared, `worker of ${plan.name}`);
  }

  protected async act(): Promise<void> {
    const { name } = this.plan;
    if (!this.shared.queues.includes(this.plan)) return;
    const request = { max: JOBS_MAX, waitMs: RECEIVE_WAIT_MS, leaseMs: null, stepsVersion: STEPS_VERSION };
    const received = await this.askQueues("marked receive", name, (queues) => queues.receive(name, request, new AbortController().signal));
    await Promise.all((received?.messages ?? []).map((leased) => this.#work(leased)));
  }

  async #work(leased: LeasedJob): Promise<void> {
    const delivery = this.#toDelivery(leased);
    // The record of an erased job's ending has no marker.
    if (delivery === null) await this.#settle({ ack: [leased.receipt] });
    else if (this.prng.chance(0.03)) this.stage.world.spawn(this.#runLate(delivery));
    else await this.#run(delivery);
  }

  #toDelivery(leased: LeasedJob): Delivery | null {
    const { model } = this.shared;
    const { name } = this.plan;
    const { record, receipt } = leased;
    const [marker] = markersIn(record.headers.filter((header) => header.name === "marker"));
    if (marker === undefined) return null;
    const { job } = model.marker(marker);
    const ref = formatRef(refPrefixOf(name), originOf(leased));
    const run = model.runOf(job, name, formatRef(refPrefixOf(name), firstOriginOf(name, record) ?? originOf(leased)));
    job.storedMs ??= this.stage.world.nowMs;
    run.latestRef = ref;
    return { run, ref, receipt, hasOutput: wantsOutput(record), stepCount: 0 };
  }

  async #runLate(delivery: Delivery): Promise<void> {
    await this.sleep(this.prng.around(STALL_MS));
    if (!this.stage.isOver) await this.#run(delivery);
  }

  async #run(delivery: Delivery): Promise<void> {
    const { prng } = this;
    if (prng.chance(0.6)) {
      await this.#exchange(delivery, null);
      for (let count = prng.between(1, 2); count > 0; count--) await this.#storeStep(delivery);
    }
    if (delivery.hasOutput && prng.chance(0.5)) await this.#report(delivery, "progress");
    const draw = prng.below(100);
    if (draw < 45) await this.#succeed(delivery);
    else if (draw < 65) await this.#reject(delivery);
    else if (draw < 73) await this.#retry(delivery);
    else if (draw < 83) await this.#rest(delivery);
    else if (draw < 98) await (this.plan.settings.ordered && prng.chance(0.7) ? this.#awaitMessage(delivery) : this.#callChild(delivery));
  }

  async #storeStep(delivery: Delivery): Promise<void> {
    const { run } = delivery;
    const { marker, json } = this.drawValue(run.job, "step");
    const name = this.shared.model.mark(run.job, "step name");
    if (await this.#exchange(delivery, { type: "step", name, value: json, ms: null })) run.steps.push(marker);
  }

  async #report({ run, ref, receipt }: Delivery, kind: "progress" | "result"): Promise<void> {
    const { marker, json } = this.drawValue(run.job, kind);
    const report = {
      receipt,
      seq: null,
      isStart: false,
      progress: kind === "progress" ? [json] : [],
      result: kind === "result" ? json : null,
    };
    // An earlier result wins, and ends the output.
    const isFirst = !run.maySucceed;
    run.maySucceed ||= kind === "result";
    const status = await this.askJobs(`marked ${kind}`, run, (jobs) => jobs.report(ref, report));
    const isStored = kind === "progress" ? status === "running" : status === "finished" && isFirst;
    if (isStored) run.outputs.set(ref, [...(run.outputs.get(ref) ?? []), marker]);
  }

  async #succeed(delivery: Delivery): Promise<void> {
    if (delivery.hasOutput) await this.#report(delivery, "result");
    // The stored result then decides how the job ends, even if it is cancelled or erased.
    if (delivery.hasOutput && this.prng.chance(0.15)) return;
    delivery.run.maySucceed = true;
    await this.#settle({ ack: [delivery.receipt] });
  }

  async #reject({ run, receipt }: Delivery): Promise<void> {
    const { model } = this.shared;
    const error = model.mark(run.job, "error");
    run.mayBeDead = true;
    if (!(await this.#settle({ reject: [{ receipt, error }] })) || run.maySucceed) return;
    run.error = error;
    if (this.plan.settings.deadLetters === SHARED_LETTERS) model.marker(error).diedMs = this.stage.world.nowMs;
  }

  async #retry({ run, receipt }: Delivery): Promise<void> {
    await this.#settle({ retry: [{ receipt, error: this.shared.model.mark(run.job, "error") }] });
  }

  /** A job that sleeps for a day has its steps parked. */
  async #rest(delivery: Delivery): Promise<void> {
    const ms = this.prng.pick([NAP_MS, DAY_MS]);
    await this.#snoozeAfter(delivery, { type: "sleep", name: `rest ${delivery.receipt}`, value: null, ms }, ms);
  }

  async #awaitMessage(delivery: Delivery): Promise<void> {
    const name = `message ${delivery.receipt}${NEXT_SUFFIX}`;
    await this.#snoozeAfter(delivery, { type: "wait", name, value: null, ms: DAY_MS, forNext: true, takesAny: true }, NAP_MS);
  }

  async #callChild(delivery: Delivery): Promise<void> {
    const { model, queues } = this.shared;
    const { run } = delivery;
    const hasChildren = run.job.source === ORDERS && this.plan.name === "orders" && queues.some(({ name }) => name === "children");
    if (!hasChildren) return this.#succeed(delivery);
    // A key that is a marker would be the parent's data in a child.
    const child = model.newJob(CHILDREN, markersIn(run.job.key).size === 0 ? run.job.key : null, run.job);
    const childRef = await this.send("children", child, { hasOutput: true, headers: [textHeader(PARENT_HEADER, run.firstRef)] });
    if (childRef === null) return;
    const value = JSON.stringify({ queue: "children", refs: [childRef] });
    await this.#snoozeAfter(delivery, { type: "call", name: `call ${delivery.receipt}`, value, ms: null }, NAP_MS);
  }

  async #snoozeAfter(delivery: Delivery, step: NewStep, delayMs: number): Promise<void> {
    await this.#exchange(delivery, null);
    await this.#exchange(delivery, step);
    await this.#settle({ snooze: [{ receipt: delivery.receipt, delayMs }] });
  }

  /** Returns whether the step is known to be stored. */
  async #exchange(delivery: Delivery, step: NewStep | null): Promise<boolean> {
    const { run, receipt, stepCount } = delivery;
    const response = await this.askJobs(`marked exchange ${step?.type ?? "nothing"}`, run, (jobs) =>
      jobs.exchangeSteps(run.firstRef, { receipt, from: stepCount, step }),
    );
    if (response === null) return false;
    delivery.stepCount += response.stored ? 1 : response.steps.length;
    return response.stored && response.status === "running";
  }

  /** Returns whether it is known to have taken effect. */
  async #settle(settlement: Settlement): Promise<boolean> {
    const { name } = this.plan;
    const stale = await this.askQueues("marked settle", `${name} ${JSON.stringify(settlement)}`, (queues) =>
      queues.settle(name, settlement),
    );
    return stale?.length === 0;
  }
}
