/** Builds a node's settings from flags and the environment. All validation that needs no I/O happens here, before anything is opened. */

import { networkInterfaces } from "node:os";
import { join, resolve } from "node:path";
import { isWebhookTarget } from "../../api/http/webhooks/policy.ts";
import {
  FAILOVER_TIMEOUT_MS_DEFAULT,
  LONG_POLL_SECONDS_DEFAULT,
  NODE_ID_MAX,
  NODE_ID_MIN,
  PAGE_BYTES_DEFAULT,
  PAGE_BYTES_MAX,
  REQUEST_BYTES_MAX,
  SLOTS_MAX,
  SSE_SECONDS_DEFAULT,
} from "../../domain/limits.ts";
import type { MemoryLimit } from "../../io/memory-limit.ts";
import { pathOfUrlPath } from "../../io/storage/file/paths.ts";
import { PicoError } from "../../lib/errors.ts";
import { LOG_FORMATS, LOG_LEVELS } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import { type BucketUri, hideCredentials, parseBucketUri, STORAGE_ID_DEFAULT } from "../../node/config/bucket-uri.ts";
import {
  CATCH_UP_BYTES,
  FAILOVER_TIMEOUT_MS_MIN,
  SCRUB_INTERVAL_SECONDS_DEFAULT,
  STOP_TIMEOUT_SECONDS_DEFAULT,
  UPLOAD_INTERVAL_MS_DEFAULT,
} from "../../node/config/limits.ts";
import { AUTOMATIC_NODE_ID_MIN, assertReplaceable, rejectImpliedStorage } from "../../node/config/node-id.ts";
import { isPostgresUrl, metadataWalFromUri, postgresConfigFromUrl, postgresWalFromUri } from "../../node/config/postgres-uri.ts";
import {
  assertDirectoriesDisjoint,
  backlogBytesOf,
  budgetsOf,
  defaultWalFor,
  defaultWalId,
  formatListenAddress,
  isWalInMetadata,
  isWildcardAddress,
  type ListenAddress,
  type MetadataSettings,
  type Settings,
  type StateLocations,
  type StreamListenerSettings,
  schemeOf,
  storageFromUri,
  type WalSettings,
  walFromUri,
} from "../../node/config/settings.ts";
import { ROUTING_MODES } from "../../services/ownership/router.ts";
import { readClusterId } from "../connection/cluster-id.ts";
import { readZone } from "../connection/zone.ts";
import {
  assertBindAllowed,
  type FlagValues,
  invalidFlagAddress,
  invalidFlagValue,
  parseAdvertisedUrl,
  parseHost,
  parseListenAddress,
  parseOrigin,
  type RawValue,
} from "../framework/flag-values.ts";
import { readBytes } from "../framework/quantities.ts";
import { findOwnUrl, type NetworkInterfaces } from "./own-address.ts";
import { readAuthSettings } from "./serve-auth.ts";
import { readKafkaSettings, readOffsetsRetention } from "./serve-kafka.ts";
import { chooseMemoryLimit } from "./serve-memory.ts";
import { readOutboxSettings } from "./serve-outbox.ts";
import { readRegistryConfig } from "./serve-registry.ts";
import { readSqsSettings } from "./serve-sqs.ts";
import { readTlsSettings } from "./serve-tls.ts";

/** The largest value of `--scrub-interval-sec`. */
const SCRUB_INTERVAL_SECONDS_MAX = 365 * 24 * 3600;
/** The longest failover timeout that can be set. */
const FAILOVER_TIMEOUT_MS_MAX = 3600_000;
/** The largest `--node-epoch`. Later starts count up from it, and those epochs must be safe integers too. */
const NODE_EPOCH_MAX = 2 ** 52;

/** The value of `--node-id` that lets the node choose. */
const AUTOMATIC = "auto";

const ACCEPT_QUEUE_MAX = 65_535;
const SECONDS_MAX = 24 * 3600;
const WAL_WRITES_PER_SECOND_MAX = 1000;
const INTERVAL_MS_MAX = SECONDS_MAX * 1000;
const CACHE_BYTES_MAX = 1024 * 1024 * MIB;

/** What the settings depend on besides the flags. */
export interface Machine {
  /** @default the system's */
  readonly readInterfaces?: () => NetworkInterfaces;
  /** @default ample memory */
  readonly readMemoryLimit?: () => MemoryLimit;
}

/** Throws `settings`. Relative paths are resolved against `workingDirectory`. */
export function readServeSettings(
  values: FlagValues,
  workingDirectory: string,
  { readInterfaces = networkInterfaces, readMemoryLimit }: Machine = {},
): Settings {
  const memoryLimit = chooseMemoryLimit(values, readMemoryLimit?.());
  const settings = withAutomaticId(values, readGivenSettings(values, workingDirectory, memoryLimit), readInterfaces);
  const withKafka = { ...settings, kafka: readKafkaSettings(values, settings, readInterfaces) };
  const sqs = readSqsSettings(values, withKafka);
  return sqs === null ? withKafka : { ...withKafka, sqs };
}

function withAutomaticId(values: FlagValues, settings: Settings, readInterfaces: () => NetworkInterfaces): Settings {
  const nodeId = values.text("--node-id");
  if (nodeId?.text !== AUTOMATIC) return settings;
  assertReplaceable(settings, nodeId.origin);
  if (values.text("--storage") === null) rejectImpliedStorage(settings, nodeId.origin);
  const withOwnUrl = (listener: StreamListenerSettings | null, flag: string): StreamListenerSettings | null =>
    listener === null || listener.advertisedUrl !== null || !isWildcardAddress(listener.listen.host)
      ? listener
      : { ...listener, advertisedUrl: findOwnUrl(listener.listen, flag, readInterfaces(), schemeOf(settings)) };
  return {
    ...settings,
    isNodeIdAutomatic: true,
    pico: withOwnUrl(settings.pico, "--http-address"),
    durableStreams: withOwnUrl(settings.durableStreams, settings.pico === null ? "--http-address" : "--ds-http-address"),
  };
}

function parseWebhookTarget(given: RawValue): string {
  const target = given.text.toLowerCase().replace(/^\[(.*)\]$/, "$1");
  if (isWebhookTarget(target)) return target;
  throw invalidFlagValue(given, "is not a host name, an address or a range such as 10.0.0.0/8; omit the scheme and port");
}

/** The errors leave out the value, which may be a whole URL with its password. */
function readMovedFrom(values: FlagValues, locations: Pick<Settings, "wal" | "metadata">): string | undefined {
  const flag = "--database-moved-from";
  const address = values.text(flag)?.text;
  if (address === undefined) return undefined;
  if (!isWalInMetadata(locations)) throw new PicoError("settings", `${flag} applies only to --wal meta; remove it`, { flag });
  if (/^postgres:\/\/[^@/]+:\d+\/[^?]+$/.test(address)) return address;
  throw new PicoError("settings", `invalid ${flag}: expected postgres://HOST:PORT/DATABASE, without a user, password or parameters`, {
    flag,
  });
}

function readGivenSettings(values: FlagValues, workingDirectory: string, memoryLimit: MemoryLimit | undefined): Settings {
  const auth = readAuthSettings(values, workingDirectory);
  const listeners = readListeners(values, values.isOn("--insecure-allow-remote") || auth.isRequired);
  const locations = readStorageLocations(values, workingDirectory);
  const budgets = budgetsOf({ ...locations, memoryLimit });
  const backlogBytes = backlogBytesOf({ ...locations, memoryLimit });
  const uploadInterval = values.number("--wal-upload-interval-ms", 0, INTERVAL_MS_MAX) ?? UPLOAD_INTERVAL_MS_DEFAULT;
  const uploadBytes = readBytes(values, "--wal-upload-threshold", 1, CACHE_BYTES_MAX) ?? budgets.uploadBytes;
  // For this flag and `--max-request-size`, 0 selects the default.
  const pageBytes = readBytes(values, "--max-chunk-size", 0, PAGE_BYTES_MAX) ?? 0;
  const allowedHosts = values.list("--allowed-host").map(parseHost);
  return {
    nodeId: readNodeId(values),
    nodeEpoch: values.number("--node-epoch", 0, NODE_EPOCH_MAX),
    slots: values.number("--slots", 0, SLOTS_MAX) ?? 1,
    zone: readZone(values),
    failoverTimeoutMs:
      values.number("--failover-timeout-ms", FAILOVER_TIMEOUT_MS_MIN, FAILOVER_TIMEOUT_MS_MAX) ?? FAILOVER_TIMEOUT_MS_DEFAULT,
    ...locations,
    files: readStoreRoot(values, "--files", workingDirectory),
    schemaRegistry: readRegistryConfig(values),
    outbox: readOutboxSettings(values, workingDirectory),
    ...readMirror(values, locations),
    acceptsMissing: values.isOn("--accept-missing"),
    isRestored: values.isOn("--restored"),
    databaseMovedFrom: readMovedFrom(values, locations),
    isRetentionPaused: values.isOn("--pause-retention"),
    kafkaOffsetsRetentionMs: readOffsetsRetention(values),
    payloadEndpoint: readPayloadEndpoint(values),
    routing: values.choice("--routing", ROUTING_MODES) ?? "redirect",
    ...listeners,
    auth,
    tls: readTlsSettings(values, workingDirectory),
    streamOrigins: { allowedOrigins: values.list("--cors-origin").map(parseOrigin), allowedHosts },
    adminOrigins: { allowedOrigins: values.list("--admin-cors-origin").map(parseOrigin), allowedHosts },
    webhookTargets: values.list("--webhook-allow").map(parseWebhookTarget),
    acceptQueueMax: values.number("--backlog", 1, ACCEPT_QUEUE_MAX) ?? 1024,
    longPollSeconds: values.number("--long-poll-timeout-sec", 0, SECONDS_MAX) ?? LONG_POLL_SECONDS_DEFAULT,
    sseSeconds: values.number("--sse-max-duration-sec", 1, SECONDS_MAX) ?? SSE_SECONDS_DEFAULT,
    pageBytesDefault: pageBytes || PAGE_BYTES_DEFAULT,
    catchUpBytes: pageBytes === 0 ? CATCH_UP_BYTES : null,
    memoryLimit,
    requestBytesMax: readBytes(values, "--max-request-size", 0, REQUEST_BYTES_MAX) || budgets.requestBytes,
    logCacheBytes: readBytes(values, "--wal-cache-size", 0, CACHE_BYTES_MAX) ?? budgets.logCacheBytes,
    blockCacheBytes: readBytes(values, "--block-cache-size", 0, CACHE_BYTES_MAX) ?? budgets.blockCacheBytes,
    // An upload must finish before the backlog is full, or appends have to wait for it.
    uploadBytes: Math.min(uploadBytes, Math.max(1, Math.floor((backlogBytes * 2) / 5))),
    uploadIntervalMs: uploadInterval === 0 ? null : uploadInterval,
    walWritesPerSecond: values.number("--wal-writes-per-sec", 0, WAL_WRITES_PER_SECOND_MAX) ?? 0,
    scrubIntervalSeconds: values.number("--scrub-interval-sec", 0, SCRUB_INTERVAL_SECONDS_MAX) ?? SCRUB_INTERVAL_SECONDS_DEFAULT,
    shutdownDrainSeconds: values.number("--shutdown-drain-sec", 0, SECONDS_MAX) ?? 0,
    stopTimeoutSeconds: values.number("--stop-timeout-sec", 0, SECONDS_MAX) ?? STOP_TIMEOUT_SECONDS_DEFAULT,
    logFormat: values.choice("--log-format", LOG_FORMATS),
    logLevel: values.choice("--log-level", LOG_LEVELS) ?? "info",
  };
}

/** Returns the locations of a node's state. Throws `settings`. */
export function readStorageLocations(values: FlagValues, workingDirectory: string): StateLocations {
  const dataDirectory = resolve(workingDirectory, values.text("--data-dir")?.text ?? "data");
  const clusterId = readClusterId(values);
  const metadata = readMetadata(values, dataDirectory, workingDirectory);
  return { clusterId, dataDirectory, metadata, ...readBuckets(values, metadata, dataDirectory, workingDirectory) };
}

/** Whether a store is usually lost with the machine, in which case a mirror in it adds no safety. */
const IS_LOST_WITH_MACHINE: Readonly<Record<StateLocations["storage"]["kind"], boolean>> = { file: true, memory: true, bucket: false };

function readMirror(values: FlagValues, { storage, metadata }: StateLocations): Pick<Settings, "isMirrored" | "mirrorsAfterUpgrade"> {
  const word = values.choice("--mirror", ["auto", "on", "off"]) ?? "auto";
  if (word !== "auto") return { isMirrored: word === "on" };
  const isMirrored = !IS_LOST_WITH_MACHINE[storage.kind] && metadata.kind !== "sqlite-memory";
  return { isMirrored, ...(isMirrored && metadata.kind === "postgres" && { mirrorsAfterUpgrade: true }) };
}

/** A path would be part of what the node signs, and a proxy that removes it would break the signature. */
function readPayloadEndpoint(values: FlagValues): string | null {
  const given = values.text("--payload-endpoint");
  if (given === null) return null;
  if (given.text === "node") return given.text;
  const url = URL.parse(given.text);
  if (url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url.origin;
  throw invalidFlagAddress(given, "is not a URL without a path, such as https://s3.example.com, or the word node");
}

/** Returns the first automatic id for `auto`. Throws `settings`. */
export function readNodeId(values: FlagValues): number {
  const given = values.text("--node-id");
  if (given?.text === AUTOMATIC) return AUTOMATIC_NODE_ID_MIN;
  if (given !== null && !/^-?\d+$/.test(given.text)) {
    throw invalidFlagValue(given, `is not an integer from ${NODE_ID_MIN} to ${NODE_ID_MAX}, or ${AUTOMATIC}`);
  }
  return values.number("--node-id", NODE_ID_MIN, NODE_ID_MAX) ?? 1;
}

function readListeners(values: FlagValues, isRemoteAllowed: boolean): Pick<Settings, "pico" | "durableStreams" | "admin"> {
  const taken = new Map<string, string>();
  const bind = (flag: string, defaultText: string): ListenAddress => {
    const given = values.text(flag);
    const listen = parseListenAddress(given ?? { text: defaultText, origin: flag });
    assertBindAllowed(given?.origin ?? flag, listen, isRemoteAllowed);
    const other = taken.get(formatListenAddress(listen));
    if (other !== undefined && listen.port !== 0) {
      throw new PicoError("settings", `${flag} and ${other} are both ${formatListenAddress(listen)}; give each listener its own port`, {
        flag,
      });
    }
    taken.set(formatListenAddress(listen), flag);
    return listen;
  };
  const advertised = (flag: string): string | null => {
    const given = values.text(flag);
    return given === null ? null : parseAdvertisedUrl(given);
  };

  const main: StreamListenerSettings = { listen: bind("--listen", "127.0.0.1:4437"), advertisedUrl: advertised("--http-address") };
  const isDurableStreamsMain = values.choice("--protocol", ["pico", "ds"]) === "ds";
  const hasSecond = !isDurableStreamsMain && !values.isOn("--no-ds");
  const second = hasSecond ? { listen: bind("--ds-listen", "127.0.0.1:4438"), advertisedUrl: advertised("--ds-http-address") } : null;
  return {
    pico: isDurableStreamsMain ? null : main,
    durableStreams: isDurableStreamsMain ? main : second,
    admin: values.isOn("--no-admin") ? null : { listen: bind("--admin-listen", "127.0.0.1:9090") },
  };
}

function readMetadata(values: FlagValues, dataDirectory: string, workingDirectory: string): MetadataSettings {
  const given = values.text("--meta-url");
  if (given === null) return { kind: "sqlite-file", path: join(dataDirectory, "meta.db") };
  const invalid = (reason: string) =>
    new PicoError("settings", `unsupported --meta-url ${JSON.stringify(hideCredentials(given.text))}: ${reason}`, {
      flag: given.origin,
      isStartup: true,
    });
  if (isPostgresUrl(given.text)) {
    const config = postgresConfigFromUrl(given.text, given.origin, (path) => resolve(workingDirectory, path), values.processEnvironment);
    return { kind: "postgres", config };
  }
  const path = /^sqlite:(?:\/\/)?(.*)$/s.exec(given.text)?.[1];
  if (path === undefined) throw invalid("use sqlite:PATH, sqlite::memory: or postgres://USER:PASSWORD@HOST/DATABASE");
  if (path === "" || path.includes("\0")) throw invalid("the path is empty or invalid; use sqlite:PATH or sqlite::memory:");
  if (path === ":memory:") return { kind: "sqlite-memory" };
  return { kind: "sqlite-file", path: resolve(workingDirectory, pathOfUrlPath(path)) };
}

function readBuckets(
  values: FlagValues,
  metadata: MetadataSettings,
  dataDirectory: string,
  workingDirectory: string,
): Pick<Settings, "storage" | "wal"> {
  const toAbsolute = (path: string) => resolve(workingDirectory, pathOfUrlPath(path));
  const objects: BucketUri = { id: STORAGE_ID_DEFAULT, scheme: "file", path: join(dataDirectory, "objects"), parameters: new Map() };
  const given = readBucket(values, "--storage", STORAGE_ID_DEFAULT) ?? { uri: objects, origin: "--storage" };
  const storage = storageFromUri(given.uri, toAbsolute, given.origin);
  const wal = readWal(values, metadata, given, toAbsolute);
  assertDirectoriesDisjoint(storage, wal);
  return { storage, wal };
}

/** Reads a flag whose value is a directory or a bucket. */
export function readStoreRoot(values: FlagValues, flag: string, workingDirectory: string): Settings["files"] {
  const given = values.text(flag);
  if (given === null) return undefined;
  if (given.text === "") throw invalidFlagValue(given, "is not a directory or a URI such as s3://BUCKET/PREFIX");
  const toAbsolute = (path: string) => resolve(workingDirectory, pathOfUrlPath(path));
  const directory = given.text.replace(/^file:\/\//, "");
  // An address on Azure without its scheme must not become a directory. Nor must a connection string, which would put the key into messages.
  if (!/:\/\/|AccountKey=|^[^./][^/]*\.core\.windows\.net(?:\/|$)/i.test(directory))
    return { kind: "file", id: STORAGE_ID_DEFAULT, directory: toAbsolute(directory) };
  return storageFromUri(parseBucketUri(given.text, given.origin), toAbsolute, given.origin);
}

function readWal(values: FlagValues, metadata: MetadataSettings, storage: GivenBucket, toAbsolute: (path: string) => string): WalSettings {
  const idDefault = defaultWalId(storage.uri);
  const text = values.text("--wal");
  if (text === null) return defaultWalFor(storage.uri, toAbsolute, storage.origin);
  const inPostgres =
    metadataWalFromUri(text.text, idDefault, text.origin, metadata) ??
    postgresWalFromUri(text.text, idDefault, text.origin, toAbsolute, values.processEnvironment);
  return inPostgres ?? walFromUri(parseBucketUri(text.text, text.origin, idDefault), toAbsolute, text.origin);
}

interface GivenBucket {
  readonly uri: BucketUri;
  readonly origin: string;
}

function readBucket(values: FlagValues, flag: string, idDefault: number): GivenBucket | null {
  const given = values.text(flag);
  if (given === null) return null;
  const { text, origin } = given;
  return { uri: parseBucketUri(text, origin, idDefault), origin };
}
