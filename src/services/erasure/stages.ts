/**
 * The lease holder's work for one erasure. Each call takes a short turn at the current stage. What it keeps in memory only saves work, so
 * another node can continue at any time.
 */
import type { GarbageCollector } from "../../engine/gc/collector.ts";
import type { MergeLoop } from "../../engine/merging/loop.ts";
import { assert } from "../../lib/assert.ts";
import { PicoError } from "../../lib/errors.ts";
import { payloadScopeIdsOf } from "../../metadata/apply/erasure.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import { firstOpenPeriod, windowOf } from "../../metadata/state/payload-scope.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import { findRewinds } from "../coordination/restore-check.ts";
import type { PayloadSweeper } from "../payloads/sweeper.ts";
import type { Queues } from "../queues/service/queues.ts";
import { ObjectSearch, type ObjectSearchDeps } from "./object-search.ts";
import { hasRunningPrivateErasure, startPrivateErasures } from "./private-streams.ts";
import {
  FINISHED,
  findUnconfirmedNode,
  type Progress,
  type RunningErasure,
  stageNameOf,
  WAITING_FOR_BACKUP,
  waitingForNode,
} from "./stage.ts";
import { StoredRecords } from "./stored-records.ts";

/** The search goes on for this long before its cursor is stored, and the other erasures get a turn. */
const TURN_MS = 2000;
const CANCELLING_JOBS: Progress = { kind: "waiting", note: "cancelling the records' jobs in queues" };

export interface StagesDeps extends ObjectSearchDeps {
  readonly cluster: ClusterStreams;
  readonly merging: Pick<MergeLoop, "runExclusively">;
  readonly gc: Pick<GarbageCollector, "isDeleted" | "failureOf">;
  readonly sweeper: Pick<PayloadSweeper, "sweepFrom">;
  readonly queues: Pick<Queues, "removeErasedJobs">;
  /** While this returns true, the node is too short of memory to merge. */
  readonly isPostponed: () => boolean;
  /** Deletes the unlisted files that late creates have added to the scope's table. Returns false if a backup prevents it. */
  readonly deleteLateTableFiles: (scopeId: number) => Promise<boolean>;
}

export class ErasureStages {
  #search: ObjectSearch | null = null;
  /** The number of the cluster's losses when the ends were last compared with the streams. */
  #checkedLossCount = 0;
  /** The payloads of lower periods have been swept. */
  #sweptBelowPeriod = 0;

  constructor(private readonly deps: StagesDeps) {}

  async takeTurn(running: RunningErasure): Promise<Progress> {
    if (await this.#lowerEndsAfterLoss(running)) return { kind: "working", note: "" };
    switch (running.erasure.stage) {
      case "records":
        return this.#eraseRecords(running);
      case "readers":
        return this.#awaitReaders(running);
      case "table":
        return this.#awaitTable(running);
      case "payloads":
        return this.#erasePayloads(running);
      default:
        return this.#awaitDeletes(running);
    }
  }

  /** Returns true if it has changed the ends. Otherwise the erasure would take new records, or wait for lost ones to be exported. */
  async #lowerEndsAfterLoss(running: RunningErasure): Promise<boolean> {
    const { metadata } = this.deps;
    const { target, startedAtMs, id } = running.erasure;
    const { losses } = metadata.view.lossHistory;
    if (target === null || losses.length === this.#checkedLossCount || losses.every(({ atMs }) => atMs < startedAtMs)) return false;
    const positions = target.ends.map(({ streamId, endOffset }) => [streamId, endOffset] as const);
    const rewinds = await findRewinds(this.deps, { name: `erasure ${id}`, lastWrittenAtMs: startedAtMs }, positions);
    const ends = rewinds.map(([streamId, endOffset]) => ({ streamId, endOffset }));
    if (ends.length > 0) {
      await metadata.propose({ type: "lower_erasure_ends", ...stageNameOf(running), ends }).outcome;
      this.#search = null;
      return true;
    }
    this.#checkedLossCount = losses.length;
    return false;
  }

  async #eraseRecords(running: RunningErasure): Promise<Progress> {
    const { clock, metadata, merging, isAllowed, isPostponed } = this.deps;
    const { scopeId, erasure } = running;
    const node = this.#search === null ? findUnconfirmedNode(metadata.view, erasure) : null;
    if (node !== null) return waitingForNode(node, "upload its latest records");
    // A queue needs a dead letter's record to cancel its job, so that precedes the first rewrite.
    if (this.#search === null && !(await this.deps.queues.removeErasedJobs(scopeId))) return CANCELLING_JOBS;
    if (isPostponed()) return { kind: "waiting", note: "waiting for the node to have enough memory" };
    assert(erasure.target !== null, "an erasure keeps its target until its table is done");
    this.#search ??= new ObjectSearch(this.deps, new StoredRecords(metadata.view, scopeId, erasure.target, erasure.sources), erasure);
    const search = this.#search;
    const endMs = clock.monotonicMs() + TURN_MS;
    // A crash would lose the count of a rewrite, so that ends the turn.
    while (!search.isFinished && search.recordCount <= erasure.recordCount && clock.monotonicMs() < endMs && isAllowed()) {
      await merging.runExclusively(() => search.step());
    }
    const { searchedBelowIndex, recordCount } = search;
    await metadata.propose({ type: "advance_erasure", ...stageNameOf(running), searchedBelowIndex, recordCount }).outcome;
    return search.isFinished ? FINISHED : { kind: "working", note: `data objects left to search: ${search.pendingCount}` };
  }

  async #awaitReaders(running: RunningErasure): Promise<Progress> {
    const { scopeId, erasure } = running;
    const node = findUnconfirmedNode(this.deps.metadata.view, erasure);
    if (node !== null) return waitingForNode(node, "drop its cached records");
    // A queue recognizes an erased job by its missing record, so this follows the nodes' confirmations.
    if (!(await this.deps.queues.removeErasedJobs(scopeId))) return CANCELLING_JOBS;
    await startPrivateErasures(this.deps, running);
    return FINISHED;
  }

  /** The table's committer finishes this stage. */
  #awaitTable({ scopeId }: RunningErasure): Progress {
    if (tableExportOf(this.deps.metadata.view, scopeId)?.table === undefined) return FINISHED;
    return { kind: "delegated", note: "removing the rows from the table" };
  }

  /** A ticket that is still valid can append its payload again, so a recent payload cannot be deleted yet. */
  async #erasePayloads({ scopeId, erasure }: RunningErasure): Promise<Progress> {
    const { metadata, sweeper } = this.deps;
    const { lastPayloadPeriod } = erasure;
    if (lastPayloadPeriod === null) return FINISHED;
    const belowPeriod = Math.min(lastPayloadPeriod + 1, firstOpenPeriod(metadata.databaseNowMs()));
    if (belowPeriod > this.#sweptBelowPeriod) {
      if (isGcHeld(metadata)) return WAITING_FOR_BACKUP;
      for (const id of payloadScopeIdsOf(scopeId, erasure)) {
        if (!(await sweeper.sweepFrom(id, this.#sweptBelowPeriod, belowPeriod))) return { kind: "waiting", note: "deleting payloads" };
      }
      this.#sweptBelowPeriod = belowPeriod;
    }
    if (this.#sweptBelowPeriod > lastPayloadPeriod) return FINISHED;
    const expiry = new Date(windowOf(lastPayloadPeriod).endMs).toISOString();
    return { kind: "waiting", note: `waiting until ${expiry} to delete recent payloads, because their tickets are valid until then` };
  }

  async #awaitDeletes(running: RunningErasure): Promise<Progress> {
    const { scopeId, erasure } = running;
    const { metadata, gc } = this.deps;
    if (isGcHeld(metadata)) return WAITING_FOR_BACKUP;
    const node = findUnconfirmedNode(metadata.view, erasure);
    if (node !== null) return waitingForNode(node, "clear its WAL and its temporary files");
    let leftCount = 0;
    for (const { objectId, liveIndex, destroyedIndex } of [...metadata.view.preparedObjects(), ...metadata.view.destroyedObjects()]) {
      const wasLiveAfterSearch = liveIndex !== null && (destroyedIndex ?? 0) > erasure.replacedIndex;
      if (objectId >= erasure.objectsBelow || wasLiveAfterSearch) continue;
      const failure = gc.failureOf(objectId);
      if (failure !== null) {
        const reason = `${failure.code}, ${failure.message}`;
        throw new PicoError("storage_failed", `the store did not delete ${failure.key}: ${reason}; check the permission to delete objects`);
      }
      if (!gc.isDeleted(objectId)) leftCount += 1;
    }
    if (leftCount > 0)
      return { kind: "waiting", note: `replaced data objects left to delete, a minute after their last use: ${leftCount}` };
    if (hasRunningPrivateErasure(metadata.view, running))
      return { kind: "waiting", note: "erasing the jobs that queues have rerun or resent" };
    return (await this.deps.deleteLateTableFiles(scopeId)) ? FINISHED : WAITING_FOR_BACKUP;
  }
}
