/** Implements `FileService` for one node. */

import type { Clock } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { isDefaultType, OCTET_STREAM } from "../../lib/mime.ts";
import { streamsOfScope } from "../../metadata/apply/files.ts";
import type { Outcome } from "../../metadata/commands/command.ts";
import { requireFeature } from "../../metadata/commands/features.ts";
import type { FileCommand, FileFormat, FilesChange } from "../../metadata/commands/file-commands.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { FileExport } from "../../metadata/state/file-export.ts";
import type { ListenerKind } from "../ownership/router.ts";
import { notFound, settle } from "../streams/sessions/session-table.ts";
import type { TopicService } from "../topics/topic-service.ts";
import { ViewWatch } from "../topics/view-watch.ts";
import type { FileService, FileStore, FilesStatus } from "./file-service.ts";
import { streamDirectory } from "./formats/paths.ts";

/** Below the time after which an idle connection is closed. */
const FLUSH_WAIT_MS = 55_000;
/** A failure may be over, because an owner retries at once for a flush. */
const FAILING_FLUSH_WAIT_MS = 5000;
const DEFAULT_TYPE_WARNING = `the content type is ${OCTET_STREAM}, so the files hold the bodies as binary data; if they are JSON or text, change the contentType setting`;

export interface FilesDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly topics: Pick<TopicService, "tailsOf">;
  readonly store: Pick<FileStore, "description">;
}

export class Files implements FileService {
  readonly #watch: ViewWatch;

  constructor(private readonly deps: FilesDeps) {
    this.#watch = new ViewWatch(deps.metadata, deps.clock);
  }

  checkAvailable(): void {
    requireFeature(this.deps.metadata.view, "files");
  }

  async enable(name: string, format: FileFormat): Promise<void> {
    await requireCurrentView(this.deps.metadata);
    const current = this.#streamsOf(name)[0]?.files?.format ?? null;
    if (current === null) await this.#propose(name, (scopeId) => ({ type: "set_files", scopeId, change: { format } }));
    else if (current !== format) {
      throw new PicoError("conflict", `${name} is already exported as ${current}; use PATCH /_streams${name} to change that`);
    }
  }

  async configure(name: string, change: FilesChange): Promise<void> {
    await requireCurrentView(this.deps.metadata);
    const files = this.#streamsOf(name)[0]?.files;
    // Turning off what was never on must not make the database unreadable for an older version.
    if (files === undefined && !change.format && change.intervalMs === undefined) return;
    await this.#propose(name, (scopeId) => ({ type: "set_files", scopeId, change }));
  }

  async flush(name: string, signal: AbortSignal): Promise<void> {
    const { metadata } = this.deps;
    await requireCurrentView(metadata);
    const scopeId = this.#scopeIdOf(name);
    const exports = (): FileExport[] => streamsOfScope(metadata.view, scopeId).flatMap(({ files }) => (files?.format ? [files] : []));
    const requireOn = (): void => {
      if (streamsOfScope(metadata.view, scopeId).length === 0) throw notFound(name);
      if (exports().length === 0) throw new PicoError("conflict", `${name} has no files to flush; set "files" in PATCH /_streams${name}`);
    };
    requireOn();
    const { flushIndex = 0 } = (await this.#propose(name, () => ({ type: "flush_files", scopeId }))).details;
    const pending = (): FileExport[] => exports().filter((files) => files.flushIndex >= flushIndex && files.flushedIndex < flushIndex);
    const isSettled = () => pending().length === 0;
    const hasFailed = () => pending().some(({ error }) => error !== null);
    await this.#watch.until(() => isSettled() || hasFailed(), FLUSH_WAIT_MS, signal);
    if (hasFailed()) await this.#watch.until(isSettled, FAILING_FLUSH_WAIT_MS, signal);
    requireOn();
    if (isSettled()) return;
    const error = pending().find((files) => files.error !== null)?.error;
    throw unavailable(error ? `the export of ${name} is failing: ${error}` : `the files of ${name} are still being written`);
  }

  async status(name: string, listener: ListenerKind): Promise<FilesStatus | null> {
    const { topics, store } = this.deps;
    const streams = this.#streamsOf(name).flatMap((entry) => (entry.files === undefined ? [] : [{ ...entry, files: entry.files }]));
    const { format = null, intervalMs = 0 } = streams[0]?.files ?? {};
    if (format === null) return null;
    const tails = await topics.tailsOf(
      streams.flatMap(({ streamId, segment }) => (segment?.seal ? [] : [streamId])),
      listener,
    );
    const lags = streams.map(
      ({ streamId, segment, files }) => (segment?.seal?.finalOffset ?? tails.get(streamId) ?? Number.NaN) - files.exportedOffset,
    );
    const lagRecords = lags.reduce((sum, lag) => sum + lag, 0);
    return {
      format,
      intervalMs,
      location: `${store.description}/${streamDirectory(name)}`,
      fileCount: streams.reduce((sum, { files }) => sum + files.fileCount, 0),
      lagRecords: Number.isNaN(lagRecords) ? null : lagRecords,
      error: streams.find(({ files }) => files.error !== null)?.files.error ?? null,
      ...(streams.some(({ settings }) => isDefaultType(settings.contentType)) ? { warning: DEFAULT_TYPE_WARNING } : {}),
    };
  }

  async #propose(name: string, commandOf: (scopeId: number) => FileCommand): Promise<Outcome> {
    const { clock, metadata } = this.deps;
    const outcome = await settle(clock, metadata.propose(commandOf(this.#scopeIdOf(name))), name);
    if (outcome.applied) return outcome;
    throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`the files of ${name} cannot be changed now`);
  }

  #findScopeId(name: string): number | null {
    const { view } = this.deps.metadata;
    return view.topics.byName(name)?.topicId ?? view.streamByName(name)?.streamId ?? null;
  }

  #scopeIdOf(name: string): number {
    const scopeId = this.#findScopeId(name);
    if (scopeId === null) throw notFound(name);
    return scopeId;
  }

  #streamsOf(name: string): StreamEntry[] {
    const scopeId = this.#findScopeId(name);
    return scopeId === null ? [] : streamsOfScope(this.deps.metadata.view, scopeId);
  }
}
