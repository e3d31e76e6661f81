/**
 * Deletes the payloads of erased records. Runs on the lease holder.
 *
 * A ticket that is still valid can append its payload again, so a payload is deleted only once its period has closed. A request waits for
 * that only if one of its keys has had such a payload, which the notes of keys tell even if the record has been trimmed. Its erasure goes
 * on meanwhile, so it holds up no other request.
 */
import type { ObjectStore } from "../../io/storage/object-store.ts";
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
import { type ErasedTarget, runningTargetsOf, targetsWithKey } from "../../metadata/state/erasure-requests.ts";
import { firstOpenPeriod, firstPeriodAfter, windowOf } from "../../metadata/state/payload-scope.ts";
import { readKeyNotes } from "../payloads/key-notes.ts";
import type { PayloadSweeper } from "../payloads/sweeper.ts";
import { FINISHED, type Progress, type RunningErasure, stageNameOf, WAITING_FOR_BACKUP } from "./stage.ts";

const DELETING: Progress = { kind: "waiting", note: "deleting payloads" };

export interface PayloadDeps {
  readonly clusterId: string;
  readonly metadata: Metadata;
  readonly store: ObjectStore;
  readonly sweeper: Pick<PayloadSweeper, "sweepFrom">;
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
    // Such an erasure has no request that could wait in its place.
    if (isWithoutRequests(erasure)) return { kind: "waiting", note: ticketNote(lastPayloadPeriod) };
    const periods = await this.#lastPeriodsOf(running, targets, lastPayloadPeriod);
    if (await this.#mayHaveMissedNotes(running)) return DELETING;
    const findings = Array.from(periods, ([requestId, payloadPeriod]) => ({ requestId, recordCount: 0, payloadPeriod }));
    if (findings.length === 0) return FINISHED;
    const { applied } = await metadata.propose({ type: "advance_erasure_requests", ...stageNameOf(running), findings }).outcome;
    if (!applied) throw unavailable("the erasure has left the stage of its payloads");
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

  /** Returns, by request id, the last period that is not swept yet and in which one of the request's keys may have had a payload. */
  async #lastPeriodsOf(running: RunningErasure, targets: readonly ErasedTarget[], lastPeriod: number): Promise<Map<number, number>> {
    const { clusterId, metadata, store } = this.deps;
    const { view } = metadata;
    const periods = new Map<number, number>();
    const withKeys = targets.filter(({ digests }) => digests.length > 0);
    if (withKeys.length === 0) return periods;
    // A node of 0.11.0 writes no notes, so a period in which one has run may have a payload of any key.
    const firstNotedPeriod = view.version18AtMs === 0 ? 0 : firstPeriodAfter(view.version18AtMs);
    for (let period = this.#sweptBelowPeriod; period <= lastPeriod; period++) {
      for (const scopeId of payloadScopeIdsOf(running.scopeId, running.erasure)) {
        if (period > (view.payloadScope(scopeId)?.lastPeriod ?? -1)) continue;
        if (period < firstNotedPeriod) {
          for (const { requestId } of withKeys) periods.set(requestId, period);
          continue;
        }
        for await (const key of readKeyNotes(clusterId, store, { scopeId, period })) {
          for (const { requestId } of targetsWithKey(withKeys, key)) periods.set(requestId, period);
        }
      }
    }
    return periods;
  }

  /** Whether a period has closed since this stage's sweep. Another sweep may then have deleted its notes, but not yet its payloads. */
  async #mayHaveMissedNotes({ scopeId, erasure }: RunningErasure): Promise<boolean> {
    const { metadata } = this.deps;
    await metadata.catchUp();
    return payloadScopeIdsOf(scopeId, erasure).some((id) => (metadata.view.payloadScope(id)?.closedBelow ?? 0) > this.#sweptBelowPeriod);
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
