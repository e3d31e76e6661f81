/**
 * The part of a run with a queue that concerns steps and signals. Its jobs have a queue of their own, with the settings of the other one,
 * because they are also moved by redrives and deleted with their queue, and because their attempts are counted differently.
 */

import { liveEntry } from "../../../src/metadata/live-entry.ts";
import { PRIVATE_STREAM_PREFIX } from "../../../src/metadata/state/entries.ts";
import { queueStreamName } from "../../../src/services/queues/definitions/queue-service.ts";
import { parseStepStreamName, STEP_STREAM_PREFIX } from "../../../src/services/queues/definitions/step-stream-names.ts";
import { PARKED_STREAM_PREFIX } from "../../../src/services/queues/results/storage/packs/parked-format.ts";
import type { Queues } from "../../../src/services/queues/service/queues.ts";
import { Rerunner } from "../actors/steps/rerunner.ts";
import { Signaller } from "../actors/steps/signaller.ts";
import { StepOperator } from "../actors/steps/step-operator.ts";
import { StepQueueKeeper } from "../actors/steps/step-queue-keeper.ts";
import { StepWorker } from "../actors/steps/step-worker.ts";
import { APPROVAL, isReplaced, StepChecker, type SteppedJob } from "../checkers/step-checker.ts";
import type { QueueRequests } from "../clients/queue-requests.ts";
import type { Actor } from "../clients/stage.ts";
import { StepRequests } from "../clients/step-requests.ts";
import type { QueueOptions } from "./queue-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

export class StepScenario {
  readonly #requests: StepRequests;
  readonly #keeper: StepQueueKeeper;
  readonly #workers: readonly [StepWorker, StepWorker];
  readonly #signallers: readonly Signaller[];
  /** The jobs for which each signaller has had a response to its approval since the faults ended. */
  readonly #signalled = new Set<SteppedJob>();

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: QueueOptions,
    client: Pick<QueueRequests, "ask">,
    /** How long the queue may make no progress once the faults have ended. */
    private readonly patienceMs: () => number,
  ) {
    const { stage } = deps;
    const requests = new StepRequests(stage.world, client, new StepChecker(stage.world));
    this.#requests = requests;
    this.#keeper = new StepQueueKeeper(deps, options, requests);
    this.#workers = [new StepWorker(stage, "step worker 0", options, requests), new StepWorker(stage, "step worker 1", options, requests)];
    this.#signallers = [0, 1].map((at) => new Signaller(stage, `signaller ${at}`, options.thinkMs * 3, requests));
  }

  createActors(): readonly Actor[] {
    const { stage } = this.deps;
    const { thinkMs } = this.options;
    const operators = [new StepOperator(stage, thinkMs, this.#requests), new Rerunner(stage, thinkMs, this.#requests)];
    return [this.#keeper, ...operators, ...this.#workers, ...this.#signallers];
  }

  /** Runs every job to its end, and then waits until the steps are gone. */
  async drain(): Promise<void> {
    const requests = this.#requests;
    await this.#until("the queue of steps exists", async () => {
      if (requests.queue === null) await this.#keeper.replaceQueue();
      return requests.queue !== null;
    });
    const { queue } = requests;
    if (queue === null) return;
    for (const job of requests.jobs) if (!job.mayHaveEnded) await requests.list(job);
    await this.#until("the jobs with steps have ended", async () => {
      await this.#approveRest();
      return !(await this.#workers[0].workOnce(queue)) && (await this.#redriveAndCount(queue)) === 0;
    });
    for (const job of requests.jobs) this.deps.stage.world.check(job.mayHaveEnded || isReplaced(job), () => `${job.label} is lost`);
    // A queue that has ended a job just before a crash frees its steps when it is next used.
    await this.#until(
      "no steps are left",
      async () => (await this.#redriveAndCount(queue)) === 0 && this.#leftovers(queue).length === 0 && (await this.#hasNoSteps(queue)),
      1000,
    );
  }

  /** A signal that has been accepted is not repeated, so a job that it has not woken never ends. */
  async #approveRest(): Promise<void> {
    for (const job of this.#requests.jobs) {
      if (this.#signalled.has(job) || job.accepted.has(APPROVAL.name) || !job.program.includes(APPROVAL)) continue;
      // The signal of either may be stored already, without having woken the job.
      const responses = await Promise.all(this.#signallers.map(({ value }) => this.#requests.signal(job, APPROVAL.name, value)));
      if (!responses.includes(false)) this.#signalled.add(job);
    }
  }

  /** Returns the number of jobs that have not ended, or null if that is not known. */
  async #redriveAndCount(queue: string): Promise<number | null> {
    const response = await this.#requests.client.ask("describe", ` ${queue}`, async (queues) => {
      await queues.redrive(queue);
      return queues.describe(queue);
    });
    if (response.kind !== "value" || response.value.stalled !== null) return null;
    const { ready, leased, delayed, dead } = response.value;
    return ready + leased + delayed + dead;
  }

  /** Unlike the view, the queue also knows of the steps in its state. */
  async #hasNoSteps(queue: string): Promise<boolean> {
    const response = await this.#requests.client.ask("has steps", ` ${queue}`, (queues) => (queues as Queues).hasSteps(queue));
    return response.kind === "value" && !response.value;
  }

  /** A late request may have created an earlier queue again. Its jobs are not run, so their steps may stay. */
  #leftovers(queue: string): string[] {
    const { state } = this.deps.checker;
    const names = state.listStreams(STEP_STREAM_PREFIX, null, Number.POSITIVE_INFINITY).map(({ name }) => name);
    const steps = names.filter((name) => {
      const owner = liveEntry(state, parseStepStreamName(name)?.queueId ?? 0);
      return owner === null || owner.name === queueStreamName(queue);
    });
    const orphans = [PARKED_STREAM_PREFIX, PRIVATE_STREAM_PREFIX].flatMap((prefix) =>
      state
        .listStreams(prefix, null, Number.POSITIVE_INFINITY)
        .map(({ name }) => name)
        .filter((name) => liveEntry(state, Number.parseInt(name.slice(prefix.length), 36)) === null),
    );
    return [...steps, ...orphans];
  }

  async #until(what: string, isReached: () => Promise<boolean>, pauseMs = 100): Promise<void> {
    const { world } = this.deps.stage;
    const describe = (): string => {
      const open = this.#requests.jobs.filter((job) => !job.mayHaveEnded && !isReplaced(job)).map(({ label }) => label);
      return `the open jobs are [${open}], and the streams [${this.#leftovers(this.#requests.queue ?? "")}]`;
    };
    for (const sinceMs = world.nowMs; !(await isReached()); await world.scheduler.sleep(pauseMs, `waits until ${what}`)) {
      world.check(world.nowMs - sinceMs < this.patienceMs(), () => `timed out waiting until ${what}: ${describe()}`);
    }
  }
}
