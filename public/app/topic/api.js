/** The dashboard's calls that concern a whole topic. */
import { sendForJson } from "../requests.js";
import { encodeName, encodeQuery } from "../routes.js";
import { readDecoded, WRITE_TIMEOUT_MS } from "../streams-api.js";

/** The node waits up to 30 s for another change of the same segments, and as long again for this one. */
const RESHAPE_TIMEOUT_MS = 65_000;
/** The node waits for up to a minute. */
const FLUSH_TIMEOUT_MS = 65_000;
const JSON_HEADERS = { "content-type": "application/json" };

const layoutPath = (name) => `/pico/_sys/topics${encodeName(name)}`;
const configPath = (name) => `/pico/_streams${encodeName(name)}`;

export async function readLayout(name, signal) {
  return (await sendForJson(layoutPath(name), { signal })).value;
}

export async function readLayoutWithHotKeys(name, signal) {
  return (await sendForJson(`${layoutPath(name)}?hotKeys=true`, { signal })).value;
}

export async function hasMixedPartitioners(name, signal) {
  return (await sendForJson(`${layoutPath(name)}?partitioners=true`, { signal })).value.hasMixedPartitioners === true;
}

export async function readConfig(name, signal) {
  return (await sendForJson(configPath(name), { signal })).value;
}

/** `change` is `{ split: id }` or `{ merge: [id, id] }`. Returns the new layout. */
export async function reshapeTopic(name, change) {
  const request = { method: "POST", headers: JSON_HEADERS, body: JSON.stringify(change), timeoutMs: RESHAPE_TIMEOUT_MS };
  return (await sendForJson(layoutPath(name), request)).value;
}

/** Also changes a plain stream. Returns the new configuration. */
export async function changeConfig(name, changes) {
  const body = JSON.stringify(changes);
  return (await sendForJson(configPath(name), { method: "PATCH", headers: JSON_HEADERS, body, timeoutMs: WRITE_TIMEOUT_MS })).value;
}

/** Returns `{ records, trimmedRecords, isExact }`: how many records it has, and how many of them these limits would trim now. */
export async function previewRetention(name, { ms = null, bytes = null } = {}) {
  return (await sendForJson(`/pico/_sys/retention${encodeName(name)}${encodeQuery({ ms, bytes })}`, { timeoutMs: WRITE_TIMEOUT_MS })).value;
}

/** Returns `{ tableLocation, plainLocation, sources, removedSourcesSinceMs, nextWriteAtMs }`, also while the export is off. */
export async function readWrittenFiles(name, signal) {
  return (await sendForJson(`/pico/_sys/files${encodeName(name)}`, { signal })).value;
}

export async function flushFiles(name) {
  await sendForJson(`${configPath(name)}?flush=true`, { method: "POST", timeoutMs: FLUSH_TIMEOUT_MS });
}

/** Returns a page as `{ records, position, isUpToDate, isClosed }`. `start` is `{ seq: 0 }`, `{ last }`, `{ since }` or `{ position }`. */
export async function readTopic({ name, start, count, bytes, signal }) {
  const { value, headers } = await readDecoded(name, { ...start, count, bytes }, signal);
  return {
    records: value,
    position: headers.get("pico-position"),
    isUpToDate: headers.get("pico-up-to-date") === "true",
    isClosed: headers.get("pico-closed") === "true",
  };
}
