/** The dashboard's calls that concern work queues. Any node serves them for any queue. */
import { sendForJson } from "../requests.js";
import { encodeQuery } from "../routes.js";

const QUEUES_PATH = "/pico/_sys/queues";

/** Returns one page of names as `{ items, next? }`. */
export async function listQueues({ prefix, cursor, limit, signal }) {
  return (await sendForJson(QUEUES_PATH + encodeQuery({ prefix, cursor, limit }), { signal })).value;
}

/** Returns the settings and the counts, or null if the queue does not exist. */
export async function describeQueue(name, signal) {
  const { value, status } = await sendForJson(queuePath(name), { signal, accepted: [404] });
  return status === 404 ? null : value;
}

/** Returns `{ messages, next? }`, oldest first. */
export async function listDeadLetters(name, { cursor, limit, signal }) {
  return (await sendForJson(`${queuePath(name)}/dead${encodeQuery({ cursor, limit })}`, { signal })).value;
}

/** Returns the number of dead letters that are messages again. */
export async function redriveQueue(name) {
  return (await post(`${queuePath(name)}/redrive`, {})).redriven;
}

/** Returns the number of messages, or of dead letters, that were discarded. */
export async function purgeQueue(name, dead) {
  return (await post(`${queuePath(name)}/purge`, { dead })).purged;
}

async function post(path, body) {
  return (await sendForJson(path, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) })).value;
}

function queuePath(name) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (name === "." || name === "..") throw new Error(`a browser cannot request a queue named ${name}`);
  return `${QUEUES_PATH}/${encodeURIComponent(name)}`;
}
