/** The dashboard's calls that concern tokens. */
import { sendForJson, sendForText } from "../requests.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";

/** Long enough to start a download. A link stays in the browser's list of downloads, so it must expire soon. */
const DOWNLOAD_TOKEN_SECONDS = 60;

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
  return (await sendForJson("/admin/tokens", { signal })).value.tokens;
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

/** Returns a short-lived token for a URL, which can only read this stream. */
export async function signDownload(name) {
  const request = { streams: [name], ops: ["read"], ttlSeconds: DOWNLOAD_TOKEN_SECONDS };
  return (await sendForJson("/pico/_sys/sign", post(request))).value.token;
}
