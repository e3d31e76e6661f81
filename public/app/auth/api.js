/** The dashboard's calls that concern tokens. */

import { responseError, send, sendForJson, sendForText } from "../requests.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";
import { withFullScope } from "./scope.js";

const post = (value) => ({
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify(value),
  timeoutMs: WRITE_TIMEOUT_MS,
});

/** Rejects unless the admin listener accepts the token. */
export async function checkToken(token) {
  await sendForJson("/admin/identity", { token });
}

export async function listTokens(signal) {
  return (await sendForJson("/admin/tokens", { signal })).value.tokens.map(withFullScope);
}

/** Returns `{ id, token }`. */
export async function issueToken(id, scope) {
  return (await sendForJson("/admin/tokens", post({ id, scope }))).value;
}

export async function revokeToken(id) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (id === "." || id === "..") throw new Error(`a browser cannot request a token named ${id}`);
  await sendForText(`/admin/tokens/${encodeURIComponent(id)}`, { method: "DELETE", timeoutMs: WRITE_TIMEOUT_MS });
}

export async function readBytes(path) {
  const response = await send(path, { timeoutMs: WRITE_TIMEOUT_MS });
  if (!response.ok) throw responseError(response, await response.text());
  return response.arrayBuffer();
}

/** Returns a link that needs no header. It stays in the browser's list of downloads, so it never holds a stored token. */
export async function requestPayloadLink(payloadUrl) {
  return `/pico${(await sendForJson("/pico/_sys/download-link", post({ payload: payloadUrl }))).value.url}`;
}
