/** Interprets what `fetch` throws. Node has the reason in `cause` and Bun in the error itself; browsers and Workers give none. */
import { causeOf, codeOf, TLS_FAILURE_TEXTS, tlsFailureOf } from "./tls-failure.ts";
import { hideUrlSecrets } from "./url-secrets.ts";

/** The failures that come before any byte of a request is sent. */
const UNCONNECTED_TEXTS: ReadonlyMap<unknown, string> = new Map([
  ["ECONNREFUSED", "connection refused (ECONNREFUSED)"],
  ["ENOTFOUND", "the host name was not found (ENOTFOUND)"],
  ["EAI_AGAIN", "the host name could not be looked up (EAI_AGAIN)"],
]);

/** Returns the reason why `fetch` threw `error`. */
export function describeFailure(error: unknown): string {
  const tlsFailure = tlsFailureOf(error);
  if (tlsFailure !== null) return TLS_FAILURE_TEXTS[tlsFailure];
  const unconnected = UNCONNECTED_TEXTS.get(codeOf(error)) ?? UNCONNECTED_TEXTS.get(codeOf(causeOf(error)));
  if (unconnected !== undefined) return unconnected;
  const message = messageOf(error);
  // These are all that Node says about any failure before and during a response.
  const isVague = (message === "fetch failed" || message === "terminated") && causeOf(error) !== undefined;
  const text = isVague ? `${message}: ${messageOf(causeOf(error)) || codeOf(causeOf(error))}` : message;
  // Bun appends advice for the author of the call.
  return hideUrlSecrets(text).replace(/\. For more information, pass `verbose.*$/s, "");
}

/** Returns true if the host name could not be resolved. */
export function isLookupFailure(error: unknown): boolean {
  return [error, causeOf(error)].some((one) => codeOf(one) === "ENOTFOUND" || codeOf(one) === "EAI_AGAIN");
}

/**
 * Returns true if no connection was made, so nothing was sent. When a kept-alive connection breaks, Bun may resend the request by itself
 * and report only the second attempt. So its report is trusted only unless `mayBeResent`.
 */
export function isNeverSent(error: unknown, mayBeResent: boolean): boolean {
  return isUnconnected(causeOf(error)) || (!mayBeResent && isUnconnected(error));
}

/** Codes such as `EHOSTUNREACH` and `ETIMEDOUT` also end open connections, so for those the system call decides. */
function isUnconnected(error: unknown): boolean {
  if (UNCONNECTED_TEXTS.has(codeOf(error)) || codeOf(error) === "UND_ERR_CONNECT_TIMEOUT" || tlsFailureOf(error) !== null) return true;
  // Node lists one error for each address of a host name.
  const { syscall, errors } = (error ?? {}) as { readonly syscall?: unknown; readonly errors?: unknown };
  return syscall === "connect" || (Array.isArray(errors) && errors.length > 0 && errors.every(isUnconnected));
}

function messageOf(error: unknown): string {
  return typeof error === "object" && error !== null && "message" in error ? String(error.message) : String(error);
}
