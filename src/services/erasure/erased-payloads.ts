/**
 * Deletes the payloads of erased records. Runs on the lease holder.
 *
 * A ticket that is still valid can append its payload again, so a payload is deleted only once its period has closed. A request waits for
 * that only if one of its records may have such a payload. Its erasure goes on meanwhile, so it holds up no other request.
 */
import { messageOf, unavailable } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../lib/telemetry/loop-stats.ts";
import { sourcesOf } from "../../metadata/apply/erased-streams.ts";
import { payloadScopeIdsOf } from "../../metadata/apply/erasure.ts";
import { scopeExists } from "../../metadata/apply/payload.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type ErasureRequest, isWithoutRequests } from "../../metadata/state/erasure.ts";
import { type ErasedTarget, runningTargetsOf } from "../../metadata/state/erasure-requests.ts";
import { firstOpenPeriod, windowOf } from "../../metadata/state/payload-scope.ts";
import type { PayloadSweeper } from "../payloads/sweeper.ts";
import { FINISHED, type Progress, type RunningErasure, stageNameOf, WAITING_FOR_BACKUP } from "./stage.ts";

const DELETING: Progress = { kind: "waiting", note: "deleting payloads" };

export interface PayloadDeps {
  readonly metadata: Metadata;
  readonly sweeper: Pick<PayloadSweeper, "sweepFrom" | "lastUnreferencedPeriod">;
}

export function ticketNote(period: number): string {
  const expiry = new Date(windowOf(period).endMs).toISOString();
  return `waiting until ${expiry} to delete recent payloads, because their tickets are valid until then`;
}

/** The stage `payloads` of one erasure. */
export class PayloadStage {
  /** The payloads of lower periods have been swept. */
  #sweptBelowPeriod = 0;

  constructor(private readonly deps: PayloadDeps) {}

  async takeTurn(running: RunningErasure): Promise<Progress> {
    const { metadata, sweeper } = this.deps;
    const { scopeId, erasure } = running;
    const targets = runningTargetsOf(tableExportOf(metadata.view, scopeId));
    const deletedIds = this.#deletedScopeIdsOf(targets);
    if (deletedIds.length > 0 && isGcHeld(metadata)) return WAITING_FOR_BACKUP;
    for (const id of deletedIds) if (!(await sweeper.sweepFrom(id, 0, Number.POSITIVE_INFINITY))) return DELETING;

    const { lastPayloadPeriod } = erasure;
    if (lastPayloadPeriod === null) return FINISHED;
    const belowPeriod = Math.min(lastPayloadPeriod + 1, firstOpenPeriod(metadata.databaseNowMs()));
    if (belowPeriod > this.#sweptBelowPeriod) {
      if (isGcHeld(metadata)) return WAITING_FOR_BACKUP;
      for (const id of payloadScopeIdsOf(scopeId, erasure)) {
        if (!(await sweeper.sweepFrom(id, this.#sweptBelowPeriod, belowPeriod))) return DELETING;
      }
      this.#sweptBelowPeriod = belowPeriod;
    }
    if (this.#sweptBelowPeriod > lastPayloadPeriod) return FINISHED;
    // Such an erasure has stored nothing about the payloads of its records.
    if (isWithoutRequests(erasure)) return { kind: "waiting", note: ticketNote(lastPayloadPeriod) };
    await this.#noteUnknownPayloads(running, targets, lastPayloadPeriod);
    return FINISHED;
  }

  /** No ticket of a deleted stream is valid any more. */
  #deletedScopeIdsOf(targets: readonly ErasedTarget[]): number[] {
    const { view } = this.deps.metadata;
    const scopeIds = targets.some(({ dropsDeleted }) => dropsDeleted)
      ? Array.from(view.payloadScopes(), ({ scopeId }) => scopeId)
      : targets.flatMap(({ dropped }) => dropped.map(({ streamId }) => streamId));
    return [...new Set(scopeIds)].filter((scopeId) => view.payloadScope(scopeId) !== null && !scopeExists(view, scopeId));
  }

  /**
   * The search cannot find a record that a trim or compaction has removed already, so the key of its payload is not known, and every
   * request waits for it. A queue also copies a job's payload before it appends the dead letter, which may then never come.
   */
  async #noteUnknownPayloads(running: RunningErasure, targets: readonly ErasedTarget[], lastPeriod: number): Promise<void> {
    const { metadata, sweeper } = this.deps;
    const withKeys = targets.filter(({ digests }) => digests.length > 0);
    if (withKeys.length === 0) return;
    const options = { includesUnappended: withKeys.some(({ isFurther }) => isFurther) };
    const periods: number[] = [];
    for (const id of payloadScopeIdsOf(running.scopeId, running.erasure)) {
      const period = await sweeper.lastUnreferencedPeriod(id, [this.#sweptBelowPeriod, lastPeriod + 1], options);
      if (period !== null) periods.push(period);
    }
    if (periods.length === 0) return;
    const findings = withKeys.map(({ requestId }) => ({ requestId, recordCount: 0, payloadPeriod: Math.max(...periods) }));
    const { applied } = await metadata.propose({ type: "advance_erasure_requests", ...stageNameOf(running), findings }).outcome;
    if (!applied) throw unavailable("the erasure has left the stage of its payloads");
  }
}

/** Returns the scope's requests whose erasure has left only their payloads, and whose tickets have expired. */
export function requestsWithDuePayloads({ metadata }: PayloadDeps, scopeId: number): ErasureRequest[] {
  const { erasure, erasureRequests } = tableExportOf(metadata.view, scopeId) ?? {};
  const firstOpen = firstOpenPeriod(metadata.databaseNowMs());
  const searchingId = erasure?.stage === "store" || erasure?.stage === "done" ? null : erasure?.id;
  const isDue = ({ erasureId, payloadPeriod }: ErasureRequest): boolean =>
    erasureId !== searchingId && payloadPeriod !== null && payloadPeriod < firstOpen;
  return erasureRequests?.list.filter(isDue) ?? [];
}

/** A failure is stored for the status, and thrown. */
export async function deleteDuePayloads(deps: PayloadDeps, scopeId: number, requests: readonly ErasureRequest[]): Promise<void> {
  const { metadata, sweeper } = deps;
  if (isGcHeld(metadata)) return;
  const belowPeriod = Math.max(...requests.map(({ payloadPeriod }) => payloadPeriod ?? 0)) + 1;
  // The erasure of a request has swept the periods that had closed when it was stored, by this node's estimate of the time.
  const fromPeriod = Math.max(0, firstOpenPeriod(Math.min(...requests.map(({ storedAtMs }) => storedAtMs))) - 1);
  try {
    for (const id of payloadScopeIdsOf(scopeId, { sources: sourcesOf(metadata.view, scopeId) })) {
      if (!(await sweeper.sweepFrom(id, fromPeriod, belowPeriod))) return;
    }
  } catch (error) {
    const failure = boundedText(messageOf(error), PROBLEM_CHARACTERS_MAX);
    if (failure !== tableExportOf(metadata.view, scopeId)?.erasureRequests?.payloadFailure) {
      await metadata.propose({ type: "report_erased_payloads", scopeId, requestIds: [], failure }).outcome;
    }
    throw error;
  }
  const requestIds = requests.map(({ requestId }) => requestId);
  await metadata.proposeUnderLease({ type: "report_erased_payloads", scopeId, requestIds, failure: "" }).outcome;
}
