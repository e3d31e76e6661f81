/** Selects the settings that a node's core needs. */

import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../domain/limits.ts";
import { CLEANING_LIMITS } from "../engine/cleaning/base-writer.ts";
import { isFilesRootGiven } from "./backends/file-store.ts";
import { backlogBytesOf, budgetsOf, isWalInMetadata, type Settings } from "./config/settings.ts";
import type { NodeCoreSettings } from "./core/options.ts";

/** An upload starts after this many WAL segments, which bounds the reads of a takeover. Rows are much quicker to read than objects. */
const UPLOAD_SEGMENTS: Readonly<Record<Settings["wal"]["kind"], number>> = { local: 0, memory: 1000, bucket: 1000, postgres: 5000 };

export function coreSettings(settings: Settings): NodeCoreSettings {
  const { parameters } = settings.wal;
  // In a bucket, smaller segments would cost more requests.
  const segmentBytesMax = settings.wal.kind === "local" ? budgetsOf(settings).localSegmentBytes : Number.POSITIVE_INFINITY;
  return {
    clusterId: settings.clusterId,
    nodeId: settings.nodeId,
    isNodeIdAutomatic: settings.isNodeIdAutomatic === true,
    nodeEpoch: settings.nodeEpoch,
    slots: settings.slots,
    zone: settings.zone,
    failoverTimeoutMs: settings.failoverTimeoutMs,
    isWalPrivate: settings.wal.kind === "memory",
    isWalInMetadata: isWalInMetadata(settings),
    // A raised timeout means a slow database, in which a heartbeat may be too old to trust by the time it is accepted.
    hasFastFailover: isWalInMetadata(settings) && settings.failoverTimeoutMs <= FAILOVER_TIMEOUT_MS_DEFAULT,
    backlogBytesMax: backlogBytesOf(settings),
    segmentBytes: Math.min(parameters.batchBytesMax, segmentBytesMax),
    lingerMs: parameters.lingerMs,
    walWritesPerSecond: settings.walWritesPerSecond,
    uploadBytes: settings.uploadBytes,
    uploadSegments: UPLOAD_SEGMENTS[settings.wal.kind],
    uploadIntervalMs: settings.uploadIntervalMs ?? 0,
    logCacheBytes: settings.logCacheBytes,
    blockCacheBytes: settings.blockCacheBytes,
    fillsReleasedBuffers: settings.fillsReleasedBuffers,
    budgets: budgetsOf(settings),
    // The request may go to another node, and base64 makes it a third larger.
    cleaning: { thinningRequestBytesMax: Math.min(CLEANING_LIMITS.thinningRequestBytesMax, 0.75 * settings.requestBytesMax) },
    routing: settings.routing,
    isMirrored: settings.isMirrored,
    mirrorsAfterUpgrade: settings.mirrorsAfterUpgrade ?? false,
    acceptsMissing: settings.acceptsMissing,
    isRestored: settings.isRestored,
    canDatabaseFailOver: settings.metadata.kind === "postgres",
    databaseMovedFrom: settings.databaseMovedFrom,
    bootstrapToken: settings.auth?.bootstrapToken ?? null,
    isRetentionPaused: settings.isRetentionPaused ?? false,
    isOpenedBackup: settings.isOpenedBackup ?? false,
    kafkaOffsetsRetentionMs: settings.kafkaOffsetsRetentionMs,
    payloadEndpoint: settings.payloadEndpoint ?? null,
    isFilesRootGiven: isFilesRootGiven(settings),
    scrubIntervalMs: settings.scrubIntervalSeconds * 1000,
  };
}
