/** The dashboard's Pico protocol calls, served under `/pico` on the admin listener. `segment` is null, or selects one segment of a topic. */

import { RequestError, sendForJson, sendForText } from "./requests.js";
import { encodeName, encodeQuery } from "./routes.js";

const BATCH_TYPE = "application/vnd.picomq.batch+json";
/** Writes get a longer timeout because they wait for durability and may be large. */
export const WRITE_TIMEOUT_MS = 30_000;
export const PARTITIONS_MAX = 1024;
export const SEGMENTS_MAX = 256;
const PRODUCER_IDS = 64;
/** The fraction of a millisecond is random, so that concurrent appends get different epochs. */
const EPOCHS_PER_MS = 1024;

export const streamPath = (name, parameters = {}) => `/pico${encodeName(name)}${encodeQuery(parameters)}`;

/** Returns false if the stream already existed with the same settings. `partitions` or `segments` creates a topic. */
export async function createStream({ name, contentType, ttlSeconds = "", partitions = "", segments = "", settingHeaders = {} }) {
  const headers = { ...settingHeaders };
  if (contentType !== "") headers["content-type"] = contentType;
  if (ttlSeconds !== "") headers["pico-ttl"] = ttlSeconds;
  if (partitions !== "") headers["pico-partitions"] = partitions;
  if (segments !== "") headers["pico-segments"] = segments;
  const { response } = await sendForText(streamPath(name), { method: "PUT", headers, timeoutMs: WRITE_TIMEOUT_MS });
  return response.status === 201;
}

/** Returns the stream's state without renewing its TTL. `topicKind` is null unless it describes a whole topic, which has no offsets. */
export async function headOfStream(name, segment, signal) {
  const { response } = await sendForText(streamPath(name, { segment }), { method: "HEAD", signal });
  const { headers } = response;
  const segmentRange = headers.get("pico-segments");
  const kind = segmentRange === null ? "partitioned" : "elastic";
  return {
    contentType: headers.get("content-type") ?? "",
    startOffset: Number(headers.get("pico-start-seq") ?? 0),
    nextOffset: Number(headers.get("pico-next-seq") ?? 0),
    isClosed: headers.get("pico-closed") === "true",
    isProtected: headers.get("pico-protected") === "true",
    isCompact: headers.get("pico-compact") === "true",
    hasSchema: headers.has("pico-value-format"),
    ttlSeconds: headers.get("pico-ttl"),
    expiresAt: headers.get("pico-expires-at"),
    topicKind: headers.has("pico-topic-version") ? kind : null,
    segmentRange,
    isPartition: headers.has("pico-partition"),
    nextSegments: headers.get("pico-next-segments")?.split(",") ?? [],
  };
}

/** Returns the offset of the first record at or after a time, or null if there is none. */
export async function findOffsetAt(name, segment, sinceMs, signal) {
  const path = streamPath(name, { segment, since: timeParameter(sinceMs), count: 1 });
  return (await sendForJson(path, { signal, timeoutMs: WRITE_TIMEOUT_MS })).value[0]?.seq ?? null;
}

/** Like `findOffsetAt`, but returns the offset to continue from if there is no such record. */
export async function findPositionAt(name, segment, sinceMs) {
  const path = streamPath(name, { segment, since: timeParameter(sinceMs), count: 1 });
  const { value, headers } = await sendForJson(path, { timeoutMs: WRITE_TIMEOUT_MS });
  return value[0]?.seq ?? Number(headers.get("pico-next-seq"));
}

/** Formats a time for `since`. No record is older than 1970. */
export const timeParameter = (ms) => new Date(Math.max(0, ms)).toISOString();

function isRegistryError(error) {
  return error instanceof RequestError && error.headers.get("pico-subcode") === "schema_registry";
}

/** Reads records with what their schemas make of them. Without the registry, it returns them as they are stored, with the reason. */
export async function readDecoded(name, parameters, signal) {
  const read = (decode) => sendForJson(streamPath(name, { ...parameters, decode }), { signal, timeoutMs: WRITE_TIMEOUT_MS });
  try {
    return await read("text");
  } catch (error) {
    if (!isRegistryError(error)) throw error;
    const page = await read(null);
    return { ...page, value: page.value.map((record) => ({ ...record, decode_error: error.message })) };
  }
}

/** Returns a page of records as `{ records, next, isUpToDate, isClosed }`. */
export async function readRecords({ name, segment, from, count, bytes, signal }) {
  const { value, headers } = await readDecoded(name, { segment, seq: from, count, bytes }, signal);
  return {
    records: value,
    streamTag: headers.get("etag")?.match(/"([^:]+):/)?.[1] ?? null,
    next: Number(headers.get("pico-next-seq")),
    isUpToDate: headers.get("pico-up-to-date") === "true",
    isClosed: headers.get("pico-closed") === "true",
  };
}

/**
 * Appends records that share a key, or have none, atomically. Returns `{ segment, from }`, where `from` is the first record's offset,
 * or null if the server does not report it. It writes as a producer because a browser resends a request whose connection breaks
 * before the response. A stream remembers each producer id for days, so appends share a few ids, and each uses its own epoch
 * derived from the clock.
 */
export async function appendRecords(name, records) {
  const id = `dashboard-${Math.floor(Math.random() * PRODUCER_IDS)}`;
  const body = JSON.stringify({ records });
  const appendIn = async (epoch) => {
    const producer = { "pico-producer-id": id, "pico-producer-epoch": String(epoch), "pico-producer-seq": "0" };
    const headers = { "content-type": BATCH_TYPE, ...producer };
    const { response } = await sendForText(streamPath(name), { method: "POST", headers, body, timeoutMs: WRITE_TIMEOUT_MS });
    const from = response.headers.get("pico-start-seq");
    const segment = response.headers.get("pico-segment") ?? response.headers.get("pico-partition");
    return { segment, from: from === null ? null : Number(from) };
  };
  const epoch = Math.floor((Date.now() + Math.random()) * EPOCHS_PER_MS);
  try {
    return await appendIn(epoch);
  } catch (error) {
    // The previous writer with this id had a clock ahead of ours.
    if (!(error instanceof RequestError && error.code === "fenced")) throw error;
    return appendIn(Number(error.headers.get("pico-producer-epoch")) + 1 + Math.floor(Math.random() * EPOCHS_PER_MS));
  }
}

export async function closeStream(name) {
  await sendForText(streamPath(name), { method: "POST", headers: { "pico-closed": "true" }, body: "", timeoutMs: WRITE_TIMEOUT_MS });
}

/** Returns the first remaining offset. */
export async function trimStream(name, segment, offset) {
  const headers = { "pico-trim-seq": String(offset) };
  const { response } = await sendForText(streamPath(name, { segment }), { method: "POST", headers, body: "", timeoutMs: WRITE_TIMEOUT_MS });
  return Number(response.headers.get("pico-start-seq"));
}

export async function deleteStream(name) {
  await sendForText(streamPath(name), { method: "DELETE", timeoutMs: WRITE_TIMEOUT_MS });
}

/** Returns the stream's details from the admin API, or null if the stream does not exist or the name is a whole topic's. */
export async function inspectStream(name, segment, signal) {
  try {
    return (await sendForJson(`/admin/streams${encodeName(name)}${encodeQuery({ segment })}`, { signal })).value;
  } catch (error) {
    if (error instanceof RequestError && (error.status === 404 || error.status === 400)) return null;
    throw error;
  }
}
