/** The dashboard's calls that concern tokens. */

import { deniedError, responseError, send, sendForJson, sendForText } from "../requests.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";
import { withFullScope } from "./scope.js";

/** HTTP/2 allows a header 64 KiB, with its name and the word Bearer. */
const TOKEN_CHARACTERS_MAX = 65_510;

const post = (value) => ({
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify(value),
  timeoutMs: WRITE_TIMEOUT_MS,
});

/** Rejects unless the admin listener accepts the token. */
export async function checkToken(token) {
  // Over HTTP/2, the node would close the connection without a response.
  if (token.length > TOKEN_CHARACTERS_MAX) {
    throw deniedError(`the token has ${token.length} bytes, which is too many for a request; set up its provider to send fewer roles`);
  }
  await sendForJson("/admin/identity", { token });
}

export async function listTokens(signal) {
  return (await sendForJson("/admin/tokens", { signal })).value.tokens.map(withFullScope);
}

/** Takes `{ id, scope, role? }`. Returns `{ id, scope, role?, limits?, streamRights }`, or rejects as `issueToken` would. It issues nothing. */
export async function previewToken(request) {
  return withFullScope((await sendForJson("/admin/token-preview", post(request))).value);
}

/** Returns `{ id, token }`. */
export async function issueToken(request) {
  return (await sendForJson("/admin/tokens", post(request))).value;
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
