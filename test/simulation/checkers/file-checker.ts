/**
 * Checks each exported file as it appears: no record is in two files, and each row agrees with the models of streams, topics and
 * payloads. It also finds the records that are missing from the files, without relying on the server's watermarks.
 *
 * The records of a deleted or expired scope must get there too, unless its export is given up, which only a failure allows.
 *
 * A table's records count once they are in a committed version (`table-checker.ts`). A scope is a plain stream or a whole topic.
 */
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { CommandOf } from "../../../src/metadata/commands/outcome.ts";
import { originalName } from "../../../src/metadata/state/final-export.ts";
import type { PayloadStream } from "../actors/payloads/payload-stage.ts";
import type { FileRow } from "../model/file-rows.ts";
import type { TopicScenarioDeps } from "../scenario/topic-scenario.ts";
import { TableChecker } from "./table-checker.ts";

const STREAM_ID_IN_KEY = /-(\d+)-\d{20}\.jsonl$/;
const STREAM_ID_IN_TABLE_KEY = /\/(\d+)-\d+-[0-9a-f]+\.parquet$/;

/** The offsets below which the records of a scope's streams are known to be durable, by stream id. */
export type Tails = ReadonlyMap<number, number>;

interface Export {
  isOn: boolean;
  readonly isTable: boolean;
  /** By stream id: the trim points when the export was last turned on. Later segments have none. */
  readonly starts: ReadonlyMap<number, number>;
}

export class FileChecker {
  /** Null once the files have been moved away. */
  tables: TableChecker | null;
  /** How often any export has changed between a table and plain files, or has lost its table. */
  switchCount = 0;
  /** By scope id. */
  readonly #exports = new Map<number, Export>();
  /** The key of each record's file, by stream id and offset. */
  readonly #keys = new Map<number, string[]>();
  /** By scope id. The state may lack a stream that is deleted in the same log row as its table's commit. */
  readonly #names = new Map<number, string>();
  /** The streams and scopes for which the log has reported a failure. */
  readonly #failedIds = new Set<number>();
  /** The removed scopes whose last records need not be exported. */
  readonly #excusedIds = new Set<number>();

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly payloadStreams: readonly PayloadStream[],
  ) {
    this.tables = new TableChecker(deps.stage.world, deps.cluster.fileRoot);
  }

  /** Call it for each applied command, in log order. */
  noteApplied(command: Command): void {
    this.#noteRemovals(command);
    if (command.type === "commit_table" || command.type === "commit_backfill")
      this.tables?.checkCommit(command, this.#names.get(command.scopeId) ?? "");
    if (command.type === "set_options" && command.options.tableRetentionDays) this.tables?.allowExpiry(command.scopeId);
    if (command.type === "drop_table") this.#noteDrop(command);
    if (command.type !== "set_files" || command.change.format === undefined) return;
    const { scopeId, change } = command;
    const { state } = this.deps.checker;
    const scope = state.topics.byId(scopeId) ?? state.streamById(scopeId);
    if (scope !== null) this.#names.set(scopeId, originalName(scope.name));
    const known = this.#exports.get(scopeId);
    const isTable = change.format === "iceberg";
    if (change.format === null) {
      if (known !== undefined) known.isOn = false;
    } else if (known?.isOn !== true || known.isTable !== isTable) {
      if (known?.isTable !== isTable) this.switchCount += 1;
      const streamIds = this.#segmentsOf(scopeId)?.map(({ streamId }) => streamId) ?? [scopeId];
      const startOf = (streamId: number) => this.deps.checker.state.streamById(streamId)?.startOffset ?? Number.POSITIVE_INFINITY;
      this.#exports.set(scopeId, { isOn: true, isTable, starts: new Map(streamIds.map((streamId) => [streamId, startOf(streamId)])) });
    }
  }

  #noteDrop({ scopeId, directory }: CommandOf<"drop_table">): void {
    if (this.tables?.noteDrop(directory, scopeId) !== true || scopeId === null) return;
    const known = this.#exports.get(scopeId);
    if (known?.isTable) known.isOn = false;
    this.switchCount += 1;
  }

  #noteRemovals(command: Command): void {
    const { model, stage } = this.deps;
    if (command.type === "fail_file") this.#failedIds.add(command.streamId);
    if (command.type === "fail_table") this.#failedIds.add(command.scopeId);
    if (command.type !== "end_final_export" || !command.isAbandoned) return;
    const { streamId } = command;
    const scopeId = model.history.segment(streamId)?.topic.topicId ?? streamId;
    const hasFailed = this.#failedIds.has(streamId) || this.#failedIds.has(scopeId);
    stage.world.check(hasFailed, () => `the final export of stream ${streamId} was given up, but has never failed`);
    this.#excusedIds.add(scopeId);
  }

  checkFile(key: string, rows: readonly FileRow[]): void {
    const { world } = this.deps.stage;
    if (key.endsWith(".parquet")) {
      this.tables?.noteFile(key, rows);
      // A merged file is compared with its inputs when it is committed.
      const [, streamId] = STREAM_ID_IN_TABLE_KEY.exec(key) ?? [];
      if (streamId === undefined) return;
      for (const row of rows) this.#checkRow(key, Number(streamId), row);
      this.#countFile(Number(streamId), rows);
      return;
    }
    const streamId = Number(STREAM_ID_IN_KEY.exec(key)?.[1]);
    const keys = this.#keys.get(streamId) ?? [];
    this.#keys.set(streamId, keys);
    for (const row of rows) {
      world.check(keys[row.offset] === undefined, () => `offset ${row.offset} is in ${keys[row.offset]}, and again in ${key}`);
      keys[row.offset] = key;
      this.#checkRow(key, streamId, row);
    }
    this.#countFile(streamId, rows);
  }

  #countFile(streamId: number, rows: readonly FileRow[]): void {
    const { world } = this.deps.stage;
    const entry = this.deps.checker.state.streamById(streamId);
    world.trace.count("file");
    if (entry?.finalExport)
      world.trace.count(`file after its stream has ${entry.finalExport.cause === "deleted" ? "been deleted" : "expired"}`);
    if (entry?.fork) world.trace.count("file of a fork");
    if (entry?.segment?.seal) world.trace.count("file of a sealed segment");
    if (rows.some(({ offset }) => offset < (entry?.startOffset ?? 0))) world.trace.count("file with trimmed records");
  }

  /** Returns null if nothing has the name, or if it is being deleted. */
  scopeIdOf(name: string): number | null {
    const { state } = this.deps.checker;
    const scopeId = state.topics.byName(name)?.topicId ?? state.streamByName(name)?.streamId ?? null;
    return scopeId !== null && this.#exists(scopeId) ? scopeId : null;
  }

  namesOfTablesWithRows(): string[] {
    return this.tables?.scopeIdsWithRows().flatMap((scopeId) => this.#names.get(scopeId) ?? []) ?? [];
  }

  tailsOf(scopeId: number): Tails {
    const { checker, stage } = this.deps;
    const segments = this.#segmentsOf(scopeId);
    if (segments !== null) return new Map(segments.map(({ streamId, tail }) => [streamId, tail]));
    if (checker.incarnation(scopeId) !== null) return new Map([[scopeId, stage.model.stream(scopeId).floor.nextOffset]]);
    return new Map([[scopeId, this.payloadStreams.find(({ streamId }) => streamId === scopeId)?.tail ?? 0]]);
  }

  /** Describes a record below `tails` that must be in a file and is not. Returns null if there is none, or if the scope is deleted. */
  findMissing(scopeId: number, tails: Tails): string | null {
    return this.#exists(scopeId) ? this.#findUnexported(scopeId, tails) : null;
  }

  #findUnexported(scopeId: number, tails: Tails): string | null {
    for (const [streamId, tail] of tails) {
      const keys = this.#keys.get(streamId);
      const { starts, isTable = false } = this.#exports.get(scopeId) ?? {};
      const segmentId = this.deps.model.history.segment(streamId)?.details.segmentId ?? 0;
      for (let offset = starts?.get(streamId) ?? 0; offset < tail; offset++) {
        const isExported = isTable ? this.tables?.has(scopeId, segmentId, offset) : keys?.[offset] !== undefined;
        if (!isExported) return `offset ${offset} of stream ${streamId} is in no ${isTable ? "snapshot" : "file"}`;
      }
    }
    return null;
  }

  /** Like `findMissing`, for all known records of all scopes whose export is on, or was on when they were removed. */
  findAnyMissing(): string | null {
    for (const [scopeId, { isOn }] of this.#exports) {
      const missing = isOn && !this.#excusedIds.has(scopeId) ? this.#findUnexported(scopeId, this.tailsOf(scopeId)) : null;
      if (missing !== null) return missing;
    }
    const leftover = this.tables?.findDroppedFile();
    if (leftover !== undefined) return `${leftover} belongs to a dropped table`;
    const [streamId] = this.deps.checker.state.streamIdsInFinalExport();
    return streamId === undefined ? null : `the final export of stream ${streamId} has not ended`;
  }

  #checkRow(key: string, streamId: number, row: FileRow): void {
    const { stage, model, checker } = this.deps;
    const segment = model.history.segment(streamId);
    stage.world.check(row.segmentId === (segment?.details.segmentId ?? 0), () => `${key} has a row of segment ${row.segmentId}`);
    if (segment !== null) model.sawRecord(segment, row);
    else if (row.payloadKey === null || checker.store.payloads === null) stage.model.stream(streamId).seeRecord(row);
    else checker.store.payloads.sawReference(row.payloadKey, { streamId, offset: row.offset });
  }

  /** Includes those that were removed. Returns null if the scope is not a topic. */
  #segmentsOf(scopeId: number) {
    const topics = this.deps.model.history.topics();
    return Iterator.from(topics).find(({ topicId }) => topicId === scopeId)?.segments ?? null;
  }

  #exists(scopeId: number): boolean {
    const { state } = this.deps.checker;
    const topic = state.topics.byId(scopeId);
    return topic === null ? state.streamById(scopeId)?.isDeleted === false : topic.status !== "deleting";
  }
}
