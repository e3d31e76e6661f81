/** Selects the settings that a node's core needs. */
import type { Settings } from "./config/settings.ts";
import type { NodeCoreSettings } from "./core/options.ts";

const UPLOAD_SEGMENTS_DEFAULT = 1000;

export function coreSettings(settings: Settings): NodeCoreSettings {
  const { parameters } = settings.wal;
  return {
    clusterId: settings.clusterId,
    nodeId: settings.nodeId,
    isNodeIdAutomatic: settings.isNodeIdAutomatic === true,
    nodeEpoch: settings.nodeEpoch,
    slots: settings.slots,
    failoverTimeoutMs: settings.failoverTimeoutMs,
    isWalPrivate: settings.wal.kind === "memory",
    backlogBytesMax: parameters.backlogBytesMax,
    segmentBytes: parameters.batchBytesMax,
    lingerMs: parameters.lingerMs,
    walWritesPerSecond: settings.walWritesPerSecond,
    uploadBytes: settings.uploadBytes,
    uploadSegments: settings.wal.kind === "local" ? 0 : UPLOAD_SEGMENTS_DEFAULT,
    uploadIntervalMs: settings.uploadIntervalMs ?? 0,
    logCacheBytes: settings.logCacheBytes,
    blockCacheBytes: settings.blockCacheBytes,
    routing: settings.routing,
    isMirrored: settings.isMirrored,
    acceptsMissing: settings.acceptsMissing,
    bootstrapToken: settings.auth?.bootstrapToken ?? null,
    isRetentionPaused: settings.isRetentionPaused ?? false,
    kafkaOffsetsRetentionMs: settings.kafkaOffsetsRetentionMs,
    payloadEndpoint: settings.payloadEndpoint ?? null,
    scrubIntervalMs: settings.scrubIntervalSeconds * 1000,
  };
}
