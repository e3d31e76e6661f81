/**
 * Runs the checks with which a start compares the database with the stores (`node/core/start-check.ts`), on stores that are opened for reading.
 * It takes no lock, and does not read the segments of a WAL.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import type { SqlStore } from "../../../io/sql/sql-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { silentLogger } from "../../../lib/telemetry/log.ts";
import { lastReportedDurableNumber } from "../../../metadata/membership/heartbeat-payload.ts";
import { awaitHeartbeatStall } from "../../../metadata/membership/predecessor-monitor.ts";
import { LogMirror } from "../../../metadata/mirror/log-mirror.ts";
import type { RegistrationEntry } from "../../../metadata/state/entries.ts";
import { isRehearsal } from "../../../metadata/state/restores.ts";
import type { View } from "../../../metadata/state/view.ts";
import { canSucceed } from "../../../services/ownership/failover-plan.ts";
import type { Settings } from "../../config/settings.ts";
import { canRecoverFrom, findStoreObstacles, type ListedWal, startRefusal } from "../../consistency/consistency-check.ts";
import { REHEARSAL_NOTE } from "../../consistency/copy-warnings.ts";
import { findMirroredLoss } from "../../consistency/mirror-check.ts";
import { isMissingObjectsError } from "../../consistency/missing-objects.ts";
import { describeAccepted } from "../../consistency/obstacles.ts";
import { OldNodeWatch } from "../../core/old-nodes.ts";
import { findUnsharedStores } from "../../core/shared-store-check.ts";
import type { Finding } from "./finding.ts";
import { replayLog } from "./metadata.ts";
import { openDatabaseReadOnly, openObjectsReadOnly, openWalReadOnly, withoutWrites } from "./read-only.ts";

const what = "stored data";

export interface StartCheckDeps {
  readonly settings: Settings;
  readonly clock: Clock;
  readonly clusterIdentity: string;
  /** Whether this node is known to be running. */
  readonly isRunning: boolean;
}

export async function checkStart(deps: StartCheckDeps): Promise<Finding> {
  const { settings } = deps;
  // An automatic node takes an id that has no WAL to recover.
  const nodeId = settings.isNodeIdAutomatic === true ? null : settings.nodeId;
  const finding = await compareOnce(deps, nodeId);
  // Running nodes change the stores between two reads, and this process holds no lock. A real problem is still there the second time.
  return finding.level === "ok" ? finding : compareOnce(deps, nodeId);
}

async function compareOnce(deps: StartCheckDeps, nodeId: number | null): Promise<Finding> {
  try {
    return await compare(deps, nodeId);
  } catch (error) {
    if (!isPicoError(error, "locked") || nodeId === null) return describeError(error);
    const rest = await compareOnce(deps, null);
    if (rest.level !== "ok") return rest;
    const detail = `node ${nodeId} is running with another WAL location; stop it with SIGTERM first, or give this node another --node-id`;
    return { level: "warn", what, detail, unchecked: "the WAL of the running node" };
  }
}

/** Throws the errors of a start. A `nodeId` of null skips the search for the node's own WAL. */
async function compare({ settings, clock, clusterIdentity, isRunning }: StartCheckDeps, nodeId: number | null): Promise<Finding> {
  await using opened = new AsyncDisposableStack();
  const { clusterId, acceptsMissing = false, databaseMovedFrom } = settings;
  const reader = await openDatabaseReadOnly(settings, clock, opened);
  const store = await openObjectsReadOnly(settings, clock, opened);
  const wal = await openWalReadOnly(settings, clock, opened);
  // Loading the log, and finding the end of its mirror, call nothing but the reader's methods.
  const sql = reader as SqlStore;
  const { view, catchUp } = await replayLog(sql, clock);
  const metadata = { view, catchUp, rowIdAt: (index: number) => reader.rowIdAt(index) };
  const log = silentLogger;
  const watch = { sql: withoutWrites(reader), clock, log, signal: new AbortController().signal };
  const assertDead = async (entry: RegistrationEntry) => {
    if (entry.state === "live") await awaitHeartbeatStall(entry, watch);
  };

  const checkMirror = () => new LogMirror({ store, sql, cluster: { clusterId, clusterIdentity }, log }).find();
  const isMirroredPostgres = settings.isMirrored && settings.metadata.kind === "postgres";
  if (settings.isMirrored && !isMirroredPostgres) await checkMirror();
  const own = { clusterId, nodeId: settings.nodeId, isWalPrivate: settings.wal.kind === "memory" };
  const obstacles = [
    ...(await findStoreObstacles({
      metadata,
      sql,
      store,
      wal,
      clusterId,
      clusterIdentity,
      nodeId,
      lastReportedSegment: (name) => lastReportedDurableNumber(reader, name),
      assertDead,
      databaseMovedFrom,
      hasUnmirroredMarkers: isMirroredPostgres,
    })),
    ...(isMirroredPostgres ? await findMirroredLoss(checkMirror) : []),
    ...(await findUnsharedStores({ sql: watch.sql, clock, log, stopping: watch.signal, store, wal, metadata, settings: own })),
  ];
  // These come before a running old node, which an upgrade stops anyway. They would otherwise be found only during the outage.
  if (obstacles.length > 0 && !acceptsMissing) throw startRefusal(obstacles);
  // The operator stops this node's own run before starting it again.
  const isOwnRun = async (name: RegistrationName) => settings.isNodeIdAutomatic !== true && name.nodeId === settings.nodeId;
  await new OldNodeWatch({ ...watch, metadata, stopping: watch.signal }, isOwnRun).awaitSilence();
  if (acceptsMissing) {
    const known = obstacles.map((obstacle) => `. So far, ${describeAccepted(obstacle, "--accept-missing")}`).join("");
    const detail = `pico serve would give up whatever is missing${known}`;
    return { level: "warn", what, detail, unchecked: "what --accept-missing gives up" };
  }
  const stranded = await checkFencedNodes(view, wal, settings);
  if (stranded !== null) return stranded;

  const detail = "the database, the object store and the WAL belong together";
  const finding: Finding = { level: "ok", what, detail: isRehearsal(view) ? `${detail}; ${REHEARSAL_NOTE}` : detail };
  const hasWalToRecover = !isRunning && [...view.unendedRegistrations()].some(({ name }) => name.nodeId === nodeId);
  return hasWalToRecover ? { ...finding, unchecked: "the WAL segments that a start would recover" } : finding;
}

/** Warns of the first fenced node that neither a live node nor a start of this one would recover. */
async function checkFencedNodes(view: View, wal: ListedWal, settings: Settings): Promise<Finding | null> {
  const registrations = [...view.unendedRegistrations()];
  for (const entry of registrations) {
    const { nodeId } = entry.name;
    if (entry.state !== "fenced" || nodeId === settings.nodeId) continue;
    if (registrations.some((other) => canSucceed(other, entry))) continue;
    if (await canRecoverFrom(wal, entry, settings.databaseMovedFrom)) continue;
    const problem = `the streams of node ${nodeId} are unavailable, because no node can take over its WAL in ${entry.wal.description}`;
    return { level: "warn", what, detail: `${problem}; start a node with --node-id ${nodeId} and that WAL` };
  }
  return null;
}

function describeError(error: unknown): Finding {
  const message = messageOf(error);
  if (isMissingObjectsError(error)) return { level: "fail", what, detail: `pico serve would wait: ${message}` };
  const isRefusal = isPicoError(error, "corrupt") || isPicoError(error, "settings") || isPicoError(error, "incompatible");
  if (isRefusal) return { level: "fail", what, detail: `pico serve would refuse to start: ${message}` };
  return { level: "warn", what, detail: `it could not be compared with the database: ${message}`, unchecked: "the stored data" };
}
