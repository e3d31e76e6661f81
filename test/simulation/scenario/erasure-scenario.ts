/** The part of a run that concerns erasures: their actors, and the checks after the faults have ended. */
import { LATE_WRITE_MS } from "../../../src/engine/gc/plan.ts";
import { tableExportOf } from "../../../src/metadata/apply/table-scope.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { PAYLOAD_PERIOD_MS } from "../../../src/metadata/state/payload-scope.ts";
import { BackupTaker, DeleteRefuser } from "../actors/erasures/delete-blockers.ts";
import { ErasedJobWorker } from "../actors/erasures/erased-job-worker.ts";
import { ErasedStreamKeeper } from "../actors/erasures/erased-stream-keeper.ts";
import { ErasedStreamReader } from "../actors/erasures/erased-stream-reader.ts";
import type { ErasureStage } from "../actors/erasures/erasure-stage.ts";
import { KeyEraser } from "../actors/erasures/key-eraser.ts";
import { MarkedWriter } from "../actors/erasures/marked-writer.ts";
import { HourSkipper } from "../actors/payloads/hour-skipper.ts";
import { ErasedBytesChecker } from "../checkers/erased-bytes-checker.ts";
import { ErasedReadChecker } from "../checkers/erased-read-checker.ts";
import { ErasedTableChecker } from "../checkers/erased-table-checker.ts";
import type { Actor } from "../clients/stage.ts";
import { describeRecord, ErasureModel } from "../model/erasures/erasure-model.ts";
import { ERASED_FORK, ERASED_SOURCE, ERASED_STREAM, type ErasureOptions } from "./erasure-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

const SKIP_EVERY_MS = 30_000;
/** No simulated store applies a create later than this. */
const LATE_CREATE_MS_MAX = 240_000;
const POLL_MS = 10_000;
const FAILED_REQUESTS_MAX = 20;
const REQUEST_TIMEOUT_MS = 300_000;

export class ErasureScenario {
  readonly #shared: ErasureStage;
  readonly #reader: ErasedStreamReader;
  readonly #worker: ErasedJobWorker;
  readonly #erasers: readonly KeyEraser[];

  constructor({ stage, cluster, client, checker: log }: TopicScenarioDeps, options: ErasureOptions) {
    const { world } = stage;
    const model = new ErasureModel(world);
    const reads = new ErasedReadChecker(world, model);
    const tables = new ErasedTableChecker(world, cluster.fileRoot, model, reads);
    const bytes = new ErasedBytesChecker(world, cluster, model);
    this.#shared = { stage, cluster, client, log, options, model, reads, tables, bytes, createdNames: [] };
    this.#reader = new ErasedStreamReader(this.#shared, "reader of erased streams");
    this.#worker = new ErasedJobWorker(this.#shared);
    this.#erasers = options.names.map((name) => new KeyEraser(this.#shared, name, () => this.#readInEveryWay(name)));
    const prng = world.prng.branch("strikes after files");
    cluster.fileRoot.onCreate = (key, rows, writer) => {
      tables.noteFile(key, rows);
      if (!world.faultsOn || !prng.chance(options.strikeChance)) return;
      cluster.nodes.find(({ process }) => process === writer)?.crash("kill", `it has written ${key}`);
    };
    // The payloads that must stay are downloaded at the end.
    log.store.onPayloadDelete = () => {};
  }

  createActors(): readonly Actor[] {
    const shared = this.#shared;
    const { backupEveryMs, refusalEveryMs, hasPayloads } = shared.options;
    const writers = [0, 1].map((at) => new MarkedWriter(shared, `marked writer ${at}`));
    const actors: Actor[] = [new ErasedStreamKeeper(shared), ...writers, this.#reader, this.#worker, ...this.#erasers];
    if (backupEveryMs !== null) actors.push(new BackupTaker(shared, backupEveryMs));
    if (refusalEveryMs !== null) actors.push(new DeleteRefuser(shared, refusalEveryMs));
    if (hasPayloads) actors.push(new HourSkipper(shared.stage, SKIP_EVERY_MS, shared.cluster.database));
    return actors;
  }

  /** Only the log shows when a request whose response was lost has started its erasure. */
  noteApplied(command: Command, requestId: number | undefined): void {
    if (command.type !== "start_erasure" && command.type !== "request_erasure" && command.type !== "finish_erasure_stage") return;
    const { log, model, stage } = this.#shared;
    const name = (log.state.topics.byId(command.scopeId) ?? log.state.streamById(command.scopeId))?.name ?? "";
    if (command.type !== "finish_erasure_stage") {
      const request = model.requestWith(name, command.type === "start_erasure" ? command.target.digests.length : command.keyCount);
      request.startedMs ??= stage.world.nowMs;
      request.ids ??= { id: tableExportOf(log.state, command.scopeId)?.erasure?.id ?? 0, ...(requestId !== undefined && { requestId }) };
    }
    this.#erasers.find(({ streamName }) => streamName === name)?.wake();
  }

  /** Checks that every erasure ends, that no late copy stays, and that one more erasure of each stream ends too. */
  async drain(): Promise<void> {
    const { options, createdNames, cluster } = this.#shared;
    // The tickets of recent payloads must expire. Such a skip also cuts short the nodes' own wait for late creates.
    if (options.hasPayloads) cluster.database.stepClock(3 * PAYLOAD_PERIOD_MS);
    await Promise.all(this.#erasers.map((eraser) => eraser.awaitGone()));
    // Before the last erasures, which would delete such copies too.
    if (options.awaitsLateCreates && !options.hasPayloads) await this.#awaitLateCopies();
    await Promise.all(this.#erasers.map((eraser) => eraser.start().then(() => eraser.awaitGone())));
    if (createdNames.includes(ERASED_SOURCE)) await this.#worker.drain();
    for (const name of options.tableNames) if (createdNames.includes(name)) await this.#checkTable(name);
  }

  async readBack(): Promise<void> {
    const { stage, createdNames, bytes, reads } = this.#shared;
    for (const name of createdNames) {
      const kept = (await this.#reader.readWhole(name)).filter((record) => reads.mustStay(record));
      bytes.checkFinds(kept);
      for (const record of kept.filter(({ payloadPath }) => payloadPath !== null)) {
        stage.world.check(await this.#reader.download(record), () => `the payload of ${describeRecord(record)} is lost`);
      }
    }
  }

  async #readInEveryWay(name: string): Promise<void> {
    const hasFork = name === ERASED_STREAM && this.#shared.createdNames.includes(ERASED_FORK);
    await Promise.all([
      this.#reader.readInEveryWay(name),
      hasFork && this.#reader.readInEveryWay(ERASED_FORK),
      name === ERASED_SOURCE && this.#worker.listAndWork(),
    ]);
  }

  async #checkTable(name: string): Promise<void> {
    const { client, stage, tables } = this.#shared;
    const { signal } = new AbortController();
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const response = await client.ask(
        "load erased table",
        { name: "", detail: name },
        (_service, _topics, { files }) => files.flush(name, signal).then(() => files.loadTable(name, signal)),
        REQUEST_TIMEOUT_MS,
      );
      if (response.kind === "value") return tables.checkWhole(name, response.value?.json ?? null);
      await stage.world.scheduler.sleep(POLL_MS, "ask again");
    }
    throw stage.world.failed(`the table of ${name} cannot be flushed, though all faults have ended`);
  }

  async #awaitLateCopies(): Promise<void> {
    const { stage, bytes } = this.#shared;
    const { world } = stage;
    await world.scheduler.sleep(LATE_CREATE_MS_MAX, "late creates arrive");
    const endMs = world.nowMs + 2 * LATE_WRITE_MS;
    for (let copy = bytes.findAnyCopy(); copy !== null; copy = bytes.findAnyCopy()) {
      world.check(world.nowMs < endMs, () => `${copy}, and nothing deletes this late copy`);
      await world.scheduler.sleep(LATE_WRITE_MS / 8, "late copies are deleted");
    }
  }
}
