/**
 * Ends the final exports of deleted and expired streams (`metadata/state/final-export.ts`), which frees their records. The exporter and the
 * table committer write the files as for any flush, and finish a running backfill.
 * A stream's last owner is responsible for it, or the lease holder if it has none.
 *
 * No request can name such a stream any more, so nobody could free its records by hand. A failing export is therefore given up in the end.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { exportErrorOf, isFlushComplete } from "../../metadata/apply/files.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { scopeIdOf } from "../../metadata/state/file-export.ts";
import { type FinalExport, originalName } from "../../metadata/state/final-export.ts";
import { isRunning } from "../../metadata/state/table-export.ts";
import { type FinalTailSource, readFinalTail } from "./final-records.ts";
import { awaitsBackfill } from "./table-lookup.ts";

const LOOP_INTERVAL_MS = 1000;
/** An export is given up only after it has failed for this long without any progress, unless the disk is nearly full. */
export const FAILING_MS_MAX = 30_000;
/** Nobody is watching when a stream expires, so an operator gets this long to repair its export. */
export const EXPIRED_KEPT_MS: number = 7 * 24 * 60 * 60_000;
const ENDS_PER_ROUND_MAX = 256;
/** A round looks at every final export, so with more than this many, it does not run after each row of the log. */
const WAKING_EXPORTS_MAX = 1024;

export interface FinalExportsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly engine: FinalTailSource & Pick<Engine, "space">;
  readonly isOwn: (registration: RegistrationName) => boolean;
  readonly onFatal: (error: unknown) => void;
}

export class FinalExports {
  /** It must run while the node is serving. */
  readonly loop: BackgroundLoop;
  /** Monotonic times, by stream id. */
  #failingSinceMs = new Map<number, number>();

  constructor(private readonly deps: FinalExportsDeps) {
    const { clock, log: logger, metadata, onFatal } = deps;
    this.loop = new BackgroundLoop({
      name: "final_exports",
      task: "ending the exports of deleted streams",
      intervalMs: LOOP_INTERVAL_MS,
      clock,
      logger,
      round: () => this.#round(),
      onFatal,
    });
    metadata.onApplied((_commands, outcomes) => {
      const { size } = metadata.view.streamIdsInFinalExport();
      if (size > 0 && size <= WAKING_EXPORTS_MAX && outcomes.some(({ applied }) => applied)) this.loop.wake();
    });
  }

  async #round(): Promise<void> {
    const { clock, metadata } = this.deps;
    const nowMs = clock.monotonicMs();
    const failingSinceMs = new Map<number, number>();
    const due: StreamEntry[] = [];
    for (const streamId of metadata.view.streamIdsInFinalExport()) {
      const entry = metadata.view.streamById(streamId);
      if (entry?.finalExport === undefined || !this.#isResponsibleFor(entry)) continue;
      const isFlushed = isFlushComplete(metadata.view, entry);
      if (isFlushed && !this.#waitsForBackfill(entry)) due.push(entry);
      else if (isFlushed ? this.#isBackfillFailing(entry) : exportErrorOf(metadata.view, entry) !== null) {
        const sinceMs = this.#failingSinceMs.get(streamId) ?? nowMs;
        failingSinceMs.set(streamId, sinceMs);
        if (this.#mayGiveUp(entry.finalExport, nowMs - sinceMs)) due.push(entry);
      }
    }
    this.#failingSinceMs = failingSinceMs;
    const byScope = Map.groupBy(due.slice(0, ENDS_PER_ROUND_MAX), scopeIdOf);
    await Promise.all(Array.from(byScope, ([scopeId, entries]) => this.#endInScope(scopeId, entries)));
  }

  /** The wait keeps the stream's records, for which a full disk has no room. */
  #waitsForBackfill(entry: StreamEntry): boolean {
    const { metadata, engine } = this.deps;
    return awaitsBackfill(metadata.view, scopeIdOf(entry)) && !engine.space.isLow("objects");
  }

  #isBackfillFailing(entry: StreamEntry): boolean {
    const { backfill, table } = tableExportOf(this.deps.metadata.view, scopeIdOf(entry)) ?? {};
    return (backfill?.error ?? table?.error ?? null) !== null;
  }

  async #endInScope(scopeId: number, entries: readonly StreamEntry[]): Promise<void> {
    const { metadata, log } = this.deps;
    const scope = tableExportOf(metadata.view, scopeId);
    await Promise.all(entries.map((entry) => this.#end(entry)));
    if (scope === null || !isRunning(scope.backfill) || tableExportOf(metadata.view, scopeId) !== null) return;
    const problem = "removed a stream with an unfinished backfill, so its table lacks the new columns and types";
    const fields = { stream: originalName(scope.name), rows: scope.backfill.remainingRecords ?? "unknown" };
    log.warn(`${problem}; take those fields from the bodies, which the table still has`, fields);
  }

  #isResponsibleFor(entry: StreamEntry): boolean {
    const { metadata, isOwn } = this.deps;
    const ownership = metadata.view.ownerOf(entry);
    return ownership === null ? metadata.isLeaseHeld : isOwn(ownership.owner.name);
  }

  #mayGiveUp({ cause, startedAtMs }: FinalExport, failingMs: number): boolean {
    const { metadata, engine } = this.deps;
    if (engine.space.isLow("objects")) return true;
    if (failingMs < FAILING_MS_MAX) return false;
    return cause === "deleted" || (!metadata.isRetentionPaused && metadata.databaseNowMs() - startedAtMs >= EXPIRED_KEPT_MS);
  }

  async #end(entry: StreamEntry): Promise<void> {
    const { metadata, log } = this.deps;
    const isAbandoned = !isFlushComplete(metadata.view, entry);
    const error = exportErrorOf(metadata.view, entry);
    const uncommittedRecords = this.#uncommittedRecordsOf(entry);
    const records = await this.#unexportedRecordsOf(entry);
    const outcome = await metadata.propose({ type: "end_final_export", streamId: entry.streamId, isAbandoned }).outcome;
    if (!outcome.applied) return;
    const fields = { stream: originalName(entry.name), cause: entry.finalExport?.cause, records: records ?? "unknown" };
    if (isAbandoned) {
      log.warn("gave up exporting the last records of a removed stream, because its export is failing", {
        ...fields,
        uncommittedRecords,
        error,
      });
    } else if (records !== null && records > 0) {
      log.warn("left the records of an open transaction out of the final export of a removed stream", fields);
    }
  }

  /** Counts the records whose files wait for a commit, in the whole table. */
  #uncommittedRecordsOf(entry: StreamEntry): number {
    const waiting = tableExportOf(this.deps.metadata.view, scopeIdOf(entry))?.table?.waiting ?? [];
    return waiting.reduce((sum, { recordCount }) => sum + recordCount, 0);
  }

  /** Returns null if the tail cannot be read, which may be the very reason why the export fails. */
  async #unexportedRecordsOf(entry: StreamEntry): Promise<number | null> {
    const { files } = entry;
    if (files === undefined || files.format === null) return 0;
    try {
      const tail = await readFinalTail(this.deps.engine, entry);
      if (tail === null) return null;
      return files.exportedOffset < tail.nextOffset ? tail.nextOffset - files.exportedOffset : tail.undecidedRecords;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return null;
    }
  }
}
