/** Requests to the listener that served this page, and no other. Each has a timeout, because all tabs share six connections per host. */
import { permissions } from "./auth/permissions.js";
import { session } from "./auth/session.js";
import { noteNodeTime } from "./node-clock.js";
import { withDashboardRemedy } from "./remedies.js";

const TIMEOUT_MS = 8000;
/** How much of an error response is shown. */
const ERROR_TEXT_MAX = 600;

/** The connection failed or the request timed out. */
export class UnreachableError extends Error {}

/** The node returned an error. `message` is the server's message, with a remedy that works in the dashboard. */
export class RequestError extends Error {
  constructor(message, status, code, headers) {
    super(message);
    this.status = status;
    this.code = code;
    this.headers = headers;
  }
}

/**
 * Sends a request with the session's token, and returns the response. Throws `UnreachableError`, the signal's abort reason, or
 * `RequestError` for a 401, which also ends the session unless its token can be renewed. A read that the token may not make is not
 * sent, and throws as its 403 would.
 */
export async function send(path, { token = session.token, ...options } = {}) {
  const { method = "GET" } = options;
  const refusal = method === "GET" || method === "HEAD" ? permissions.refusalOfRead(method, path) : null;
  if (refusal !== null) throw deniedError(refusal);
  session.renewIfDue();
  let attempt = await sendOnce(path, token, options);
  // A request that got 401 has done nothing, so it is safe to repeat.
  const renewed = attempt.rejection === null ? null : await session.replacementFor(token);
  if (renewed !== null) attempt = await sendOnce(path, renewed, options);
  if (attempt.rejection === null) return attempt.response;
  session.reject(renewed ?? token, attempt.rejection.message);
  throw attempt.rejection;
}

/** Returns `{ response, rejection }`. The rejection is null unless the status is 401. */
async function sendOnce(path, token, { method = "GET", headers = {}, body, signal, timeoutMs = TIMEOUT_MS }) {
  const deadline = AbortSignal.timeout(timeoutMs);
  const signals = signal === undefined ? deadline : AbortSignal.any([signal, deadline]);
  const allHeaders = token === null ? headers : { ...headers, authorization: `Bearer ${token}` };
  try {
    const response = await fetch(path, { method, headers: allHeaders, body, signal: signals, cache: "no-store" });
    noteNodeTime(response.headers);
    return { response, rejection: response.status === 401 ? responseError(response, await response.text()) : null };
  } catch (error) {
    if (signal?.aborted) throw error;
    throw unreachable(deadline.aborted, timeoutMs, error);
  }
}

/** Like `send`, but parses the body as JSON. Throws `RequestError` unless the status is 2xx or in `accepted`. */
export async function sendForJson(path, options = {}) {
  const { response, text } = await sendForText(path, options);
  try {
    return { value: JSON.parse(text), text, headers: response.headers, status: response.status };
  } catch {
    throw new RequestError(`the response from ${path} is not JSON`, response.status, null, response.headers);
  }
}

export async function sendForText(path, options = {}) {
  const response = await send(path, options);
  let text;
  try {
    text = await response.text();
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw unreachable(error.name === "TimeoutError", options.timeoutMs ?? TIMEOUT_MS, error);
  }
  if (!response.ok && !options.accepted?.includes(response.status)) throw responseError(response, text);
  return { response, text };
}

/** Repeats a request for as long as the token is over a limit. */
export async function waitingOutLimits(request) {
  while (true) {
    try {
      return await request();
    } catch (error) {
      if (!(error instanceof RequestError) || error.status !== 429) throw error;
      await new Promise((resolve) => setTimeout(resolve, 1000 * Number(error.headers.get("retry-after") ?? 1)));
    }
  }
}

/** Builds a `RequestError` from a JSON or plain-text error response, or from the status if the body is empty. */
export function responseError(response, text) {
  let code = null;
  let message = text.trim();
  try {
    const value = JSON.parse(text);
    if (typeof value?.error === "string") {
      message = typeof value.message === "string" ? value.message : value.error;
      code = value.error;
    }
  } catch {
    // The body is not JSON, so use it as the message.
  }
  if (message === "") message = defaultMessage(response.status);
  return new RequestError(withDashboardRemedy(message).slice(0, ERROR_TEXT_MAX), response.status, code, response.headers);
}

/** The error of a request that is not sent, because the node would refuse it. */
export function deniedError(reason) {
  return new RequestError(reason, 403, "permission_denied", new Headers());
}

function defaultMessage(status) {
  if (status === 401) return "the token was revoked or has expired";
  if (status === 403) return "the token does not allow this request";
  if (status === 404) return "not found";
  if (status === 431)
    return "the request's headers are too large for the node or a proxy; if the token is a provider's, set that up to send fewer roles";
  if (status === 503) return "the node that has the data is down or not ready";
  return `the node returned status ${status} with no message`;
}

function unreachable(isTimeout, timeoutMs, cause) {
  return new UnreachableError(isTimeout ? `no response within ${timeoutMs / 1000} s` : "the node is not responding", { cause });
}

/** Whether the token lacks a permission. A retry cannot succeed, because a token's scope never changes. */
export function isDenied(error) {
  if (!(error instanceof RequestError) || error.status !== 403 || session.token === null) return false;
  // Admin errors have no code, and responses to HEAD have no body.
  return error.code === "permission_denied" || error.code === error.message || error.code === null;
}

/** Formats any error for display. */
export function errorMessage(error) {
  if (!(error instanceof RequestError)) return error.message;
  if (isDenied(error)) return `Not permitted: ${error.message}.`;
  // Stream errors have a code and a message. Admin errors have only a message.
  const code = error.code === null || error.code === error.message ? "" : ` ${error.code}`;
  return `${error.message} (${error.status}${code})`;
}
