/** The response schema of `GET /admin/activity`. */
import { Type as t } from "@sinclair/typebox";
import { Count, Nullable, OneOf, Rate, Timestamp } from "../../../wire/schemas/parts.ts";
import { Level } from "./memory.ts";
import { OutageResponse } from "./outage.ts";

const Duration = (description: string) => Nullable(t.Number({ minimum: 0, description: `${description}, in ms` }), "if there was none");
const LastTime = (description: string) => Nullable(Timestamp(description), "if it has not happened yet");

const Sample = t.Object({
  atMs: Timestamp("End of the sample"),
  spanMs: t.Number({ minimum: 0, description: "Length of the sample, in ms. Divide the counts by it to get rates" }),
  appends: Count("Appends that became durable"),
  appendRecords: Count("Records appended, including those sent with a create, and without those of hidden streams"),
  appendBytes: Count("Key, body and header bytes of the appended records"),
  reads: Count("Pages read, including those of live reads"),
  readRecords: Count("Records in those pages, without those of hidden streams"),
  readBytes: Count("Key, body and header bytes of those records"),
  refused: Count("Requests rejected with 429 or 503 because the node could not serve them at the time"),
  failed: Count("Requests that failed with any other 5xx status"),
  storeReads: Count("Requests that read or listed objects in the data and WAL stores"),
  storeWrites: Count("Requests that created or deleted objects in those stores"),
  appendP50Ms: Duration("Median time until an append was durable"),
  appendP99Ms: Duration("99th percentile of the time until an append was durable"),
  appendMaxMs: Duration("Longest time until an append was durable"),
  readP50Ms: Duration("Median time to read a page"),
  readP99Ms: Duration("99th percentile of the time to read a page"),
  readMaxMs: Duration("Longest time to read a page"),
  eventLoopDelayMs: t.Number({ minimum: 0, description: "Longest delay of a timer, in ms" }),
});

export const Cache = t.Object({
  bytes: Count("Bytes cached, including overhead"),
  bytesMax: Count("Limit on the cached bytes that are also in the store"),
  entries: Count("Entries cached"),
  hits: Count("Hits since startup"),
  misses: Count("Misses since startup"),
  evictions: Count("Evictions since startup"),
});

export const ActivityResponse = t.Object(
  {
    nowMs: Timestamp("Current time on the node's clock, which all other times here use"),
    startedAtMs: Timestamp("When the process started"),
    intervalMs: Count("Time between samples while the node keeps up, in ms"),
    samples: t.Array(Sample, { description: "The last ten minutes, or the samples after `since`; oldest first" }),
    backlog: t.Object({
      walBytes: Count("Memory used by WAL entries that are not yet in a data object, in bytes"),
      walBytesMax: Count("Value of `walBytes` at which appends are rejected; 0 until the metadata is loaded"),
      unuploadedBytes: Count("Size of those entries, which the next uploads will write"),
      undurableBytes: Count("Bytes accepted that the WAL has not yet confirmed"),
      segmentsInFlight: Count("WAL segments being written"),
      isStalled: t.Boolean({ description: "Appends are rejected because the WAL fails or does not respond, or its backlog is full" }),
      oldestAgeMs: Duration("Age of the oldest entry that is not yet uploaded"),
    }),
    uploads: t.Object({
      count: Count("Uploads committed since startup"),
      failures: Count("Failed attempts since startup"),
      objects: Count("Data objects written since startup"),
      bytes: Count("Their total size"),
    }),
    log: t.Object({
      appliedIndex: Count("Last applied row of the command log"),
      lastAppliedAtMs: LastTime("When this node last applied a row"),
      unapplied: Count("Rows not yet applied, as of the last read of the log"),
      waitingCommands: Count("Commands waiting to be sent"),
      isLeaseHeld: t.Boolean({ description: "This node currently runs maintenance" }),
    }),
    loops: t.Array(
      t.Object({
        name: t.String({ description: "Lower case with underscores; never changes" }),
        intervalMs: t.Number({ minimum: 0, description: "Time between rounds while there is little work, in ms" }),
        lastSuccessAtMs: LastTime("End of the last successful round"),
        lastFailureAtMs: LastTime("End of the last failed round"),
        lastError: Nullable(t.String({ description: "Message of the last failure, even if later rounds succeeded" }), "if none has failed"),
        failures: Count("Failed rounds since startup"),
      }),
      { description: "Background loops. If a loop's last success is much older than its interval, it is failing, hung or dead" },
    ),
    errors: t.Array(
      t.Object({
        atMs: Timestamp("Latest occurrence"),
        level: OneOf(["warn", "error"], "Log level"),
        message: t.String({ description: "The log message, at most 500 characters. It may contain text from clients" }),
        count: t.Integer({ minimum: 1, description: "Number of occurrences" }),
      }),
      { description: "The last 20 distinct warnings and errors in the log, newest first" },
    ),
    readers: t.Object({
      longPoll: Count("Waiting long polls"),
      sse: Count("Open event streams"),
      parked: Count("Live reads waiting for a record"),
    }),
    kafka: t.Object({
      connections: Count("Open Kafka connections"),
      requests: Count("Kafka requests served since startup"),
      errors: Count("Those whose response contained an error"),
      receivedBytes: Count("Bytes received from Kafka clients since startup"),
      sentBytes: Count("Bytes sent to Kafka clients since startup"),
    }),
    subscriptions: t.Object({
      count: Count("Subscriptions that run on this node"),
      failingCount: Count("Those whose last delivery failed, or that make no progress"),
      failing: t.Array(
        t.Object({
          root: t.String({ description: "The part of its path before `/__ds`" }),
          id: t.String({ description: "Its id under that root" }),
          error: t.String({ description: "Its `last_error`" }),
        }),
        { description: "Up to 20 of the failing ones" },
      ),
    }),
    streams: t.Object({
      count: Count("Streams, including deleted ones that are retained for their forks"),
      open: Count("Streams in use on this node"),
    }),
    caches: t.Object({ log: Cache, block: Cache }, { description: "`log` caches recent WAL entries, `block` blocks of data objects" }),
    disks: t.Array(
      t.Object({
        path: t.String({ description: "The node's directory on it" }),
        totalBytes: Count("Its size"),
        freeBytes: Count("Its free space, without the reserve"),
        reserveBytes: Count("Space that the node holds in a file, for deletes and restarts"),
        availableBytes: Count("Space that new data may still use"),
        isRejectingAppends: t.Boolean({ description: "Whether appends are rejected because it is full" }),
      }),
      { description: "The file systems that this node writes to" },
    ),
    memory: t.Object({
      residentBytes: Count("Resident memory of the process"),
      limitBytes: Nullable(Count("Memory that the node may use"), "if that is unknown"),
      level: Level,
    }),
    outage: t.Optional(OutageResponse),
    coveredAppends: t.Optional(
      t.Object(
        { recordsPerSec: Rate("Records appended"), bytesPerSec: Rate("Bytes appended") },
        {
          description:
            "Present if the token is limited to some streams: the appends to those on this node, in the last 10 to 20 s. " +
            "Such a token gets only its own `subscriptions`, no `samples` or `errors`, and 0 for `readers`, `kafka`, `streams`, `caches` and the sizes of `backlog` and `uploads`",
        },
      ),
    ),
  },
  { $id: "Activity" },
);

export type Activity = typeof ActivityResponse.static;
