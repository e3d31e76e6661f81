/**
 * The flags of `pico serve` and their help. Each has an environment variable of the same name (`--node-id`, `PICO_NODE_ID`).
 * `serve-settings.ts` parses their values.
 */

import { ROLES_CLAIM_DEFAULT, SIGN_IN_SCOPE_DEFAULT } from "../../domain/auth/oidc-settings.ts";
import {
  FAILOVER_TIMEOUT_MS_DEFAULT,
  LONG_POLL_SECONDS_DEFAULT,
  OUTBOX_POLL_MS_DEFAULT,
  PAGE_BYTES_DEFAULT,
  SSE_SECONDS_DEFAULT,
} from "../../domain/limits.ts";
import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { SCRUB_INTERVAL_SECONDS_DEFAULT, STOP_TIMEOUT_SECONDS_DEFAULT, UPLOAD_INTERVAL_MS_DEFAULT } from "../../node/config/limits.ts";
import { PROTOCOL_FLAG } from "../connection/client-flags.ts";
import { defineFlag, type FlagDefinition, flagGroup } from "../framework/flag-definition.ts";
import { MEMORY_LIMIT_FLAG } from "./serve-memory.ts";

const DATA_DIR_FLAG = defineFlag("--data-dir", "DIR", "directory for metadata, data objects and the write-ahead log (WAL)", "./data");

const BACKEND_FLAGS: readonly FlagDefinition[] = [
  defineFlag(
    "--storage",
    "URI",
    "object store: a bucket (s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PREFIX), ID@file://DIR or ID@mem://LABEL",
    "-2@file://DATA-DIR/objects",
  ),
  defineFlag(
    "--meta-url",
    "URL",
    "metadata database: sqlite:PATH, sqlite::memory: or postgres://USER:PASSWORD@HOST/DATABASE",
    "sqlite:DATA-DIR/meta.db",
  ),
  defineFlag(
    "--wal",
    "URI",
    "write-ahead log: meta (the Postgres of --meta-url), ID@file://DIR, a bucket, postgres://… or ID@mem://LABEL",
    "a wal directory next to --storage, or the same bucket",
  ),
  defineFlag("--cluster-id", "NAME", "cluster name, used as the prefix of all object keys", "picomq"),
  defineFlag(
    "--files",
    "URI",
    "root of exported files, shared by all nodes: a directory or a bucket",
    "DATA-DIR/files, or files/ in --storage",
  ),
];

/** The locations of a node's state. `pico backup` and `pico restore` take these flags too. */
export const LOCATION_FLAGS: readonly FlagDefinition[] = [DATA_DIR_FLAG, ...BACKEND_FLAGS];

export const NODE_ID_FLAG: FlagDefinition = defineFlag(
  "--node-id",
  "NUMBER",
  "id of this node, unique in the cluster and stable across restarts; or auto, for identical replicas on Postgres",
  1,
);

/** In help order. The common flags have no group, so they come first, under "Options:". */
export const SERVE_FLAGS: readonly FlagDefinition[] = [
  DATA_DIR_FLAG,
  defineFlag("--listen", "HOST:PORT", "address of the main stream listener; port 0 picks a free port", "127.0.0.1:4437"),
  defineFlag("--ds-listen", "HOST:PORT", "address of the additional Durable Streams listener", "127.0.0.1:4438"),
  defineFlag("--admin-listen", "HOST:PORT", "address of the admin API, dashboard and metrics", "127.0.0.1:9090"),
  defineFlag("--log-level", "LEVEL", "trace, debug, info, warn, error or silent", "info"),
  defineFlag("--log-format", "text|json", "format of the log on stderr", "text on a terminal, otherwise json"),

  ...flagGroup("Storage:", [
    ...BACKEND_FLAGS,
    defineFlag("--schema-registry", "URL", "registry that decodes Avro and Protobuf; credentials go in PICO_SCHEMA_REGISTRY_AUTH", null),
    defineFlag(
      "--mirror",
      "MODE",
      "copy the command log to --storage, for pico restore: auto, on or off",
      "auto, which is on with a bucket",
    ),
    defineFlag(
      "--payload-endpoint",
      "URL|node",
      "where clients send and fetch payloads with s3:// storage: the store's public URL, or this node",
      "the endpoint of --storage",
    ),
  ]),

  ...flagGroup("Network:", [
    PROTOCOL_FLAG,
    defineFlag("--http-address", "URL", "public URL of --listen, advertised to clients", "http://LISTEN, or https:// with TLS"),
    defineFlag("--ds-http-address", "URL", "public URL of --ds-listen, advertised to clients", "http://DS-LISTEN, or https:// with TLS"),
    defineFlag("--no-ds", null, "disable the additional Durable Streams listener", null),
    defineFlag("--no-admin", null, "disable the admin listener", null),
    defineFlag("--backlog", "NUMBER", "accepted but ignored: the system sets the size of the accept queue", null),
  ]),

  ...flagGroup("Kafka:", [
    defineFlag(
      "--kafka-listen",
      "HOST:PORT",
      "address of the Kafka listener",
      "127.0.0.1:9092, or a free port if that is taken or other nodes may need it",
    ),
    defineFlag("--kafka-advertise", "HOST:PORT", "address at which Kafka clients reach this node", "KAFKA-LISTEN"),
    defineFlag("--no-kafka", null, "disable the Kafka listener", null),
    defineFlag("--no-kafka-auto-create", null, "do not create a topic when a Kafka client first uses it", null),
    defineFlag(
      "--no-kafka-decompress",
      null,
      "send compressed batches also to kafkajs, aiokafka and kafka-python, which saves CPU; they then need their codec plugins",
      null,
    ),
    defineFlag("--kafka-partitions", "N", "partitions of a topic that a Kafka client creates without a number (num.partitions)", "1"),
    defineFlag("--kafka-rebalance-delay-ms", "MS", "how long a Kafka group that was empty waits for more members", "0"),
    defineFlag("--kafka-session-timeout-ms", "MS", "the session timeout of consumers with group.protocol=consumer", "45000"),
    defineFlag("--kafka-offsets-retention", "DURATION", "delete a Kafka group and its offsets once it is unused for this long", "none"),
  ]),

  ...flagGroup("SQS:", [defineFlag("--sqs-listen", "HOST:PORT", "serve the queues to SQS clients at this address", null)]),

  ...flagGroup("Outbox:", [
    defineFlag(
      "--outbox",
      "URL",
      "append the rows of the table pico_outbox in this database: postgres://USER:PASSWORD@HOST/DATABASE",
      null,
    ),
    defineFlag(
      "--outbox-allow",
      "PREFIX...",
      "prefixes of the streams that those rows may name, or / for all; required with --outbox",
      null,
    ),
    defineFlag("--outbox-poll-ms", "MS", "how often to look for new rows", OUTBOX_POLL_MS_DEFAULT),
  ]),

  ...flagGroup("TLS:", [
    defineFlag("--tls-cert", "FILE", "PEM certificate chain; turns on TLS for all listeners, and is reloaded when it changes", null),
    defineFlag("--tls-key", "FILE", "PEM private key of the certificate, without a passphrase", null),
    defineFlag("--tls-ca", "FILE", "PEM root certificates to trust in other nodes, besides the default ones", null),
  ]),

  ...flagGroup("Access control:", [
    defineFlag("--auth", "off|required", "whether requests need a token", "off"),
    defineFlag("--auth-bootstrap-token", "TOKEN", "token from pico auth generate, stored with full access at startup", null),
    defineFlag("--auth-bootstrap-token-file", "FILE", "file that contains the bootstrap token, which keeps it out of process lists", null),
    defineFlag("--oidc-issuer", "URL", "OpenID Connect provider whose access tokens are accepted, exactly as in their claim iss", null),
    defineFlag("--oidc-audience", "TEXT", "what the claim aud of those tokens must contain; required with an issuer", null),
    defineFlag("--oidc-roles", "CLAIM", "claim that has a user's roles, as a name or a dotted path", ROLES_CLAIM_DEFAULT),
    defineFlag("--oidc-client-id", "ID", "public client of that provider, with which the dashboard signs in", null),
    defineFlag("--oidc-scope", "TEXT", "scopes that the dashboard asks that provider for, separated by spaces", SIGN_IN_SCOPE_DEFAULT),
    defineFlag(
      "--oidc-resource",
      "URI",
      "resource that the dashboard names to that provider, if its tokens otherwise lack the audience",
      null,
    ),
    defineFlag("--insecure-allow-remote", null, "allow listening on non-loopback addresses, without authentication", null),
    defineFlag("--cors-origin", "ORIGIN...", "web origins that may call the stream listeners, or * for all", "loopback origins"),
    defineFlag("--admin-cors-origin", "ORIGIN...", "web origins that may call the admin listener, or * for all", "loopback origins"),
    defineFlag("--allowed-host", "HOST...", "host names that web pages may use to reach this node", "loopback names"),
    defineFlag(
      "--webhook-allow",
      "TARGET...",
      "hosts and address ranges, such as 10.0.0.0/8, that webhooks may also call, over HTTP too",
      "public HTTPS addresses",
    ),
  ]),

  ...flagGroup("Cluster:", [
    NODE_ID_FLAG,
    defineFlag("--slots", "NUMBER", "capacity weight, which sets this node's share of the streams; 0 means none", 1),
    defineFlag("--zone", "NAME", "availability zone; topics are spread over zones, and Kafka clients see it as the rack", null),
    defineFlag(
      "--routing",
      "MODE",
      "how to handle requests for another node's streams: redirect, proxy, or local (reject them)",
      "redirect",
    ),
    defineFlag(
      "--failover-timeout-ms",
      "MS",
      "other nodes take over after this long without a heartbeat from this node",
      FAILOVER_TIMEOUT_MS_DEFAULT,
    ),
    defineFlag(
      "--node-epoch",
      "NUMBER",
      "epoch of this run; must be higher than all previous epochs of the node",
      "the current time in ms",
    ),
  ]),

  ...flagGroup("Requests:", [
    defineFlag(
      "--max-request-size",
      "BYTES",
      "maximum size of a request body; 0 selects the default",
      withAmpleMemory(AMPLE_BUDGETS.requestBytes),
    ),
    defineFlag(
      "--max-chunk-size",
      "BYTES",
      "default size of a read, and of an SSE event; if not set, Durable Streams catch-up reads return 16 MiB",
      PAGE_BYTES_DEFAULT,
    ),
    defineFlag("--long-poll-timeout-sec", "SECONDS", "how long a long poll waits for data", LONG_POLL_SECONDS_DEFAULT),
    defineFlag("--sse-max-duration-sec", "SECONDS", "how long an SSE response lasts before the client must reconnect", SSE_SECONDS_DEFAULT),
  ]),

  ...flagGroup("Caches and uploads:", [
    MEMORY_LIMIT_FLAG,
    defineFlag("--wal-cache-size", "BYTES", "size of the cache of recent records", withAmpleMemory(AMPLE_BUDGETS.logCacheBytes)),
    defineFlag("--block-cache-size", "BYTES", "size of the cache of data object blocks", withAmpleMemory(AMPLE_BUDGETS.blockCacheBytes)),
    defineFlag(
      "--wal-upload-threshold",
      "BYTES",
      "upload the WAL at this size; capped at 2/5 of the maxUnflushedBytes parameter of --wal",
      withAmpleMemory(AMPLE_BUDGETS.uploadBytes),
    ),
    defineFlag("--wal-upload-interval-ms", "MS", "upload the WAL at this age; 0 disables uploads by age", UPLOAD_INTERVAL_MS_DEFAULT),
    defineFlag("--wal-writes-per-sec", "N", "write the WAL at most this often, for a lower bill but slower appends; 0 is no limit", 0),
  ]),

  ...flagGroup("Maintenance and shutdown:", [
    defineFlag(
      "--scrub-interval-sec",
      "SECONDS",
      "time between automatic scrubs (see pico admin scrub); 0 disables them",
      SCRUB_INTERVAL_SECONDS_DEFAULT,
    ),
    defineFlag("--shutdown-drain-sec", "SECONDS", "on shutdown, how long to keep accepting requests after reporting not ready", 0),
    defineFlag(
      "--stop-timeout-sec",
      "SECONDS",
      "time limit of a graceful shutdown; if exceeded, the next start recovers as after a crash",
      STOP_TIMEOUT_SECONDS_DEFAULT,
    ),
    defineFlag(
      "--accept-missing",
      null,
      "start even if a previous run's WAL, the newest data objects or the database's newest commands are missing; data stored only there is lost",
      null,
    ),
    defineFlag(
      "--restored",
      null,
      "for the first start after a restore with other tools: the ETags and job references of the lost records then match nothing",
      null,
    ),
    defineFlag(
      "--database-moved-from",
      "ADDRESS",
      "with --wal meta, confirms that the database has moved from this address and is not a copy, so that the WALs written there are recovered",
      null,
    ),
    defineFlag("--pause-retention", null, "trim, compact and expire nothing, for example to read an old backup", null),
  ]),
];

function withAmpleMemory(bytes: number): string {
  return `${bytes}, or less with little memory`;
}
