/** The part of a run that concerns exported files: their actors, and the check after the faults have ended. */

import { ExportEnder } from "../actors/files/export-ender.ts";
import type { FileStage } from "../actors/files/file-stage.ts";
import { FileSwitcher } from "../actors/files/file-switcher.ts";
import { Flusher } from "../actors/files/flusher.ts";
import { TableRemover } from "../actors/files/table-remover.ts";
import type { PayloadStream } from "../actors/payloads/payload-stage.ts";
import { ServiceOutage } from "../actors/service-outage.ts";
import { FileChecker } from "../checkers/file-checker.ts";
import type { Actor } from "../clients/stage.ts";
import type { FileOptions } from "./file-options.ts";
import { JOB_ERASURE_PREFIX } from "./job-erasure-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** Much longer than an interval, the longest backoff and all the steps of the database's clock. */
const EXPORT_MS_MAX = 15 * 60_000;
const POLL_MS = 1000;

export class FileScenario {
  readonly checker: FileChecker;
  readonly #shared: FileStage;

  constructor(
    private readonly deps: TopicScenarioDeps,
    options: FileOptions,
    topicNames: readonly string[],
    payloadStreams: readonly PayloadStream[],
  ) {
    const { stage, client, cluster } = deps;
    const checker = new FileChecker(deps, payloadStreams);
    // Every third plain stream gets files only for its end.
    const streamNames = stage.plans.filter((_, at) => at % 3 !== 1).map(({ name }) => name);
    const names = () => [...streamNames, ...topicNames, ...payloadStreams.map(({ name }) => name)];
    this.checker = checker;
    this.#shared = { stage, client, options, checker, names };
    cluster.fileRoot.onCreate = (key, rows) => checker.checkFile(key, rows);
    cluster.fileRoot.onDelete = (key) => checker.tables?.checkDelete(key);
  }

  createActors(): readonly Actor[] {
    const { stage, cluster } = this.deps;
    const { outageEveryMs, removeEveryMs, tableChance } = this.#shared.options;
    const actors: Actor[] = [new FileSwitcher(this.#shared), new Flusher(this.#shared), new ExportEnder(this.#shared)];
    if (outageEveryMs !== null) actors.push(new ServiceOutage(stage, "files outage", outageEveryMs, cluster.fileService, cluster.nodes));
    if (removeEveryMs !== null && tableChance > 0) actors.push(new TableRemover(this.#shared, removeEveryMs));
    return actors;
  }

  /** Checks that every acknowledged record gets into a file, without any request. */
  async drain(): Promise<void> {
    const { world } = this.deps.stage;
    const endMs = world.nowMs + EXPORT_MS_MAX;
    do {
      await world.scheduler.sleep(POLL_MS, "files are written");
      world.check(world.nowMs < endMs, () => `${this.checker.findAnyMissing()}, though all faults have ended`);
    } while (this.checker.findAnyMissing() !== null);
  }

  /**
   * A restore takes the export back, so its operator moves the files away. Later files may repeat records and are not checked. The tables of
   * erased queues stay, because an erasure cannot end while its table is missing.
   */
  moveFilesAway(): void {
    const { fileRoot } = this.deps.cluster;
    for (const key of fileRoot.files.keys()) if (!key.includes(JOB_ERASURE_PREFIX)) fileRoot.files.delete(key);
    this.checker.tables = null;
    fileRoot.onCreate = () => {};
  }
}
