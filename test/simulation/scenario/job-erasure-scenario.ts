/**
 * The part of a run that erases the sources of queues, and checks two laws:
 * 1. After "unreadable", no call returns anything that a queue has made of the key's jobs. After "gone", no store has it.
 * 2. No job of another key, another source or a later send loses anything.
 */
import type { Command } from "../../../src/metadata/commands/command.ts";
import { BackupTaker, DeleteRefuser } from "../actors/erasures/delete-blockers.ts";
import { JobAuditor } from "../actors/job-erasures/job-auditor.ts";
import type { JobErasureStage } from "../actors/job-erasures/job-erasure-stage.ts";
import { JobViewer } from "../actors/job-erasures/job-viewer.ts";
import { MarkedOperator } from "../actors/job-erasures/marked-operator.ts";
import { MarkedSender } from "../actors/job-erasures/marked-sender.ts";
import { MarkedWorker } from "../actors/job-erasures/marked-worker.ts";
import { QueueBuilder } from "../actors/job-erasures/queue-builder.ts";
import { SourceEraser } from "../actors/job-erasures/source-eraser.ts";
import { ErasedJobsChecker } from "../checkers/erased-jobs-checker.ts";
import { StoredMarkers } from "../checkers/stored-markers.ts";
import type { Actor } from "../clients/stage.ts";
import { watchJobStreams } from "../cluster/watch-job-streams.ts";
import { JobModel } from "../model/erasures/job-model.ts";
import { CHILDREN, type JobErasureOptions, ORDERS, ORDERS_FORK, RETURNS, SHARED_LETTERS } from "./job-erasure-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

export class JobErasureScenario {
  readonly #shared: JobErasureStage;
  readonly #builder: QueueBuilder;
  readonly #viewer: JobViewer;
  readonly #operator: MarkedOperator;
  readonly #auditor: JobAuditor;
  readonly #erasers: readonly SourceEraser[];
  readonly #undoPatches: readonly (() => void)[];

  constructor({ stage, cluster, client, checker: log }: TopicScenarioDeps, options: JobErasureOptions) {
    const { world } = stage;
    const model = new JobModel(world);
    const stored = new StoredMarkers(cluster);
    this.#shared = {
      stage,
      cluster,
      client,
      log,
      options,
      model,
      stored,
      checker: new ErasedJobsChecker(world, model, stored, log.store),
      queues: [],
    };
    this.#builder = new QueueBuilder(this.#shared);
    this.#viewer = new JobViewer(this.#shared, "viewer of marked jobs");
    this.#operator = new MarkedOperator(this.#shared, "operator of marked jobs");
    this.#auditor = new JobAuditor(this.#shared, "auditor of spared jobs");
    const sources = [ORDERS, ORDERS_FORK, RETURNS, CHILDREN].filter((name) =>
      options.queues.some(({ settings }) => settings.source === name),
    );
    if (options.erasesLetters) sources.push(SHARED_LETTERS);
    this.#erasers = sources.map((source) => new SourceEraser(this.#shared, source, this.#viewer, this.#operator));
    this.#undoPatches = watchJobStreams(world);
  }

  dispose(): void {
    for (const undo of this.#undoPatches) undo();
  }

  /** Creates the queues before the faults begin. */
  start(): Promise<void> {
    return this.#builder.createMissing();
  }

  createActors(): readonly Actor[] {
    const shared = this.#shared;
    const { queues, backupEveryMs, refusalEveryMs } = shared.options;
    const senders = [0, 1].map((at) => new MarkedSender(shared, `marked sender ${at}`));
    const workers = queues.map((plan) => new MarkedWorker(shared, plan));
    const actors: Actor[] = [this.#builder, ...senders, ...workers, this.#operator, this.#viewer, ...this.#erasers];
    if (backupEveryMs !== null) actors.push(new BackupTaker(shared, backupEveryMs));
    if (refusalEveryMs !== null) actors.push(new DeleteRefuser(shared, refusalEveryMs));
    return actors;
  }

  noteApplied({ type }: Command): void {
    if (type === "finish_erasure_stage") for (const eraser of this.#erasers) eraser.wake();
  }

  /** Requests one more erasure of each source. Only `drain` follows them, because a restore may take back a milestone. */
  async startErasures(): Promise<void> {
    await Promise.all(this.#erasers.map((eraser) => eraser.start()));
  }

  /** Checks that every erasure ends, and then both laws. */
  async drain(): Promise<void> {
    const { model, checker } = this.#shared;
    await Promise.all(this.#erasers.map((eraser) => eraser.awaitGone()));
    await this.#auditor.audit();
    await this.#viewer.viewInEveryWay(model.jobs.filter((job) => model.mayBeErased(job)));
    checker.checkStores();
  }
}
