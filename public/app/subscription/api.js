/** The dashboard's calls that concern subscriptions. A subscription is named by `{ root, id }`, where the root may be empty. */
import { sendForJson, sendForText } from "../requests.js";
import { encodeQuery } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";

const PATH = "/pico/_sys/subscriptions";

function pathOf({ root, id }, page = {}) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (id === "." || id === "..") throw new Error(`a subscription cannot be named ${id}`);
  return `${PATH}/${encodeURIComponent(id)}${encodeQuery({ root, ...page })}`;
}

/** Returns one page of names as `{ items, next? }`. */
export async function listSubscriptions({ cursor, limit, signal }) {
  return (await sendForJson(`${PATH}${encodeQuery({ cursor, limit })}`, { signal })).value;
}

/**
 * Returns the protocol's document, or null if it does not exist. In place of `streams`, it has the `limit` links with the greatest lag as
 * `links`, and the totals of all links as `linkCount`, `pendingCount` and `lag`. `stream` selects the links of one name.
 */
export async function describeSubscription(name, limit, signal, stream = null) {
  const { value, status } = await sendForJson(pathOf(name, { order: "lag", limit, stream }), { signal, accepted: [404] });
  if (status === 404) return null;
  const { streams, totals, ...subscription } = value;
  const links = streams.map(({ path, link_type: type, acked_offset, tail_offset }) => {
    const [position, tail] = [Number(acked_offset), Number(tail_offset)];
    return { ...locate(name.root, path), type, position, tail, lag: tail - position };
  });
  return { ...subscription, links, linkCount: totals.streams, pendingCount: totals.pending_streams, lag: totals.lag };
}

/** Turns a relative, percent-encoded path into `{ name, segment, label }`. */
export function locate(root, path) {
  const [encoded, query] = path.split("?");
  const name = `${root}/${decodeURIComponent(encoded)}`;
  return query === undefined ? { name, segment: null, label: name } : { name, segment: query.split("=")[1], label: `${name}?${query}` };
}

/** Returns false if the subscription exists already, with this configuration. */
export async function createSubscription(name, config) {
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(config) };
  return (await sendForText(pathOf(name, { limit: 1 }), { ...request, timeoutMs: WRITE_TIMEOUT_MS })).response.status === 201;
}

export async function setWebhookUrl(name, url) {
  const request = { method: "PATCH", headers: { "content-type": "application/json" }, body: JSON.stringify({ webhook: { url } }) };
  await sendForText(pathOf(name), { ...request, timeoutMs: WRITE_TIMEOUT_MS });
}

export async function deleteSubscription(name) {
  await sendForText(pathOf(name), { method: "DELETE", timeoutMs: WRITE_TIMEOUT_MS, accepted: [404] });
}
