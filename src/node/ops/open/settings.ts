/** The settings of a node that serves a backup. It has no SQS listener, outbox, schema registry, mirror or TLS. */
import { FAILOVER_TIMEOUT_MS_DEFAULT, LONG_POLL_SECONDS_DEFAULT, PAGE_BYTES_DEFAULT, SSE_SECONDS_DEFAULT } from "../../../domain/limits.ts";
import { readWalParameters, STORAGE_ID_DEFAULT } from "../../config/bucket-uri.ts";
import { CATCH_UP_BYTES, STOP_TIMEOUT_SECONDS_DEFAULT, UPLOAD_INTERVAL_MS_DEFAULT } from "../../config/limits.ts";
import { budgetsOf, type ListenAddress, type OriginSettings, type Settings } from "../../config/settings.ts";

const FREE_LOOPBACK_PORT: ListenAddress = { host: "127.0.0.1", port: 0 };
const ONLY_LOOPBACK: OriginSettings = { allowedOrigins: [], allowedHosts: [] };

export interface OpenedNodeChoices extends Pick<Settings, "clusterId" | "nodeId" | "memoryLimit"> {
  readonly listeners: "all" | "pico";
}

export function openedNodeSettings({ listeners, ...choices }: OpenedNodeChoices): Settings {
  const budgets = budgetsOf(choices);
  const hasAll = listeners === "all";
  const listen = FREE_LOOPBACK_PORT;
  const parameters = readWalParameters({ parameters: new Map() }, "object", "--from");
  return {
    ...choices,
    isOpenedBackup: true,
    isRetentionPaused: true,
    auth: { isRequired: true, bootstrapToken: null },

    dataDirectory: "",
    metadata: { kind: "sqlite-memory" },
    storage: { kind: "memory", id: STORAGE_ID_DEFAULT, label: "backup" },
    wal: { kind: "memory", id: STORAGE_ID_DEFAULT - 1, label: "backup", parameters },
    isMirrored: false,
    acceptsMissing: false,
    scrubIntervalSeconds: 0,

    pico: { listen, advertisedUrl: null },
    durableStreams: hasAll ? { listen, advertisedUrl: null } : null,
    admin: hasAll ? { listen } : null,
    kafka: hasAll ? { listen, advertised: null, createsTopics: false } : null,
    streamOrigins: ONLY_LOOPBACK,
    adminOrigins: ONLY_LOOPBACK,

    nodeEpoch: null,
    slots: 1,
    routing: "redirect",
    failoverTimeoutMs: FAILOVER_TIMEOUT_MS_DEFAULT,
    acceptQueueMax: 1024,
    longPollSeconds: LONG_POLL_SECONDS_DEFAULT,
    sseSeconds: SSE_SECONDS_DEFAULT,
    pageBytesDefault: PAGE_BYTES_DEFAULT,
    catchUpBytes: CATCH_UP_BYTES,
    requestBytesMax: budgets.requestBytes,
    logCacheBytes: budgets.logCacheBytes,
    blockCacheBytes: budgets.blockCacheBytes,
    uploadBytes: budgets.uploadBytes,
    uploadIntervalMs: UPLOAD_INTERVAL_MS_DEFAULT,
    shutdownDrainSeconds: 0,
    stopTimeoutSeconds: STOP_TIMEOUT_SECONDS_DEFAULT,
    logFormat: null,
    logLevel: "warn",
  };
}
