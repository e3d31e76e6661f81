/** Turns the report on the outbox into the admin API's response, with only what the token may see. Pure. */

import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import type { FailedGroup, OutboxSurvey, RowGroups, WaitingGroup } from "../../../io/sql/outbox/survey.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { NodeOutbox, OutboxReport } from "../metrics/cluster-outbox.ts";
import type { FailedRows, OutboxStatus, WaitingRows } from "../schemas/outbox.ts";
import { HIDDEN } from "./confinement.ts";

export const RETRY_SQL = "UPDATE pico_outbox SET error = NULL WHERE error IS NOT NULL;";
const REHEARSAL_PROBLEM =
  "this cluster is a rehearsal of a restore, and ignores --outbox; for a real recovery, restore again without --rehearsal";

export function describeOutbox(report: OutboxReport, grant: Grant | null): OutboxStatus {
  const outbox = report.outbox !== null && grant?.isConfined === true ? confine(report.outbox, grant) : report.outbox;
  const problems = [report.isRehearsal ? REHEARSAL_PROBLEM : missingRelayProblem(report), outbox?.problem ?? null].filter(
    (problem) => problem !== null,
  );
  return {
    configured: outbox !== null,
    database: grant?.isConfined === true ? null : (outbox?.database ?? null),
    schema: grant?.isConfined === true ? null : (outbox?.survey?.schema ?? null),
    relayNodeId: report.relayNodeId,
    problem: problems.length === 0 ? null : problems.join(". Also, "),
    nodesWithoutOutbox: outbox === null ? [] : [...report.nodesWithoutOutbox],
    waiting: outbox?.survey == null ? null : describeWaiting(outbox.survey.waiting, outbox.waits),
    failed: outbox?.survey == null ? null : describeFailed(outbox.survey.failed),
  };
}

function missingRelayProblem({ outbox, relayNodeId, leaseHolderId, nodesWithoutOutbox, silentNodes }: OutboxReport): string | null {
  if (relayNodeId !== null) return null;
  if (outbox !== null && leaseHolderId !== null && nodesWithoutOutbox.includes(leaseHolderId)) {
    return `no node relays, because node ${leaseHolderId} holds the lease and has no --outbox; restart it with the other nodes' outbox flags`;
  }
  if (silentNodes.length > 0) return `node ${silentNodes[0]} did not respond, and no other node relays; see pico admin nodes`;
  return outbox === null ? null : "no node relays, because no ready node holds the lease; if this lasts, see pico admin nodes";
}

function describeWaiting({ rowCount, isComplete, groups, groupCount }: RowGroups<WaitingGroup>, waits: NodeOutbox["waits"]): WaitingRows {
  const reasons = new Map(waits.map(({ stream, reason }) => [stream, reason]));
  return {
    count: rowCount,
    complete: isComplete,
    oldestAgeMs: groups[0]?.oldestAgeMs ?? null,
    streams: groups.slice(0, ADMIN_ITEMS_MAX).map((group) => ({ ...group, reason: reasons.get(group.stream) ?? null })),
    streamCount: groupCount,
  };
}

function describeFailed({ rowCount, isComplete, groups, groupCount }: RowGroups<FailedGroup>): FailedRows {
  return {
    count: rowCount,
    complete: isComplete,
    errors: groups.slice(0, ADMIN_ITEMS_MAX).map(({ stream, reason, count, ids }) => ({ stream, error: reason, count, ids: [...ids] })),
    errorCount: groupCount,
    retrySql: RETRY_SQL,
  };
}

function confine(outbox: NodeOutbox, grant: Grant): NodeOutbox {
  return {
    ...outbox,
    problem: outbox.problem === null ? null : `the application's database cannot be used; the error is ${HIDDEN}`,
    survey: outbox.survey === null ? null : confineSurvey(outbox.survey, grant),
    waits: outbox.waits.map(({ stream, reason }) => ({ stream, reason: withoutRemedy(reason) })),
  };
}

function confineSurvey({ schema, waiting, failed }: OutboxSurvey, grant: Grant): OutboxSurvey {
  const groups = failed.groups.map((group) => ({ ...group, reason: withoutRemedy(group.reason) }));
  return { schema, waiting: confineGroups(waiting, grant), failed: confineGroups({ ...failed, groups }, grant) };
}

function confineGroups<Group extends WaitingGroup | FailedGroup>(all: RowGroups<Group>, grant: Grant): RowGroups<Group> {
  const groups = all.groups.filter(({ stream }) => grant.covers(stream));
  return {
    rowCount: groups.reduce((sum, { count }) => sum + count, 0),
    isComplete: all.isComplete && all.groups.length === all.groupCount,
    groups,
    groupCount: groups.length,
  };
}

/** A remedy follows a semicolon, and may name another stream, such as a queue's source. */
function withoutRemedy(message: string): string {
  return message.replace(/; .*/s, "");
}
