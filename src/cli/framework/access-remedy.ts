/** Advice for a request that failed because of its token, or because of TLS. */
import type { StreamError } from "../../client/core/errors/stream-error.ts";
import { type TlsFailure, tlsFailureOf } from "../../client/http/tls-failure.ts";

const TLS_REMEDIES: Readonly<Record<TlsFailure, string>> = {
  untrusted: "; if a private authority signed it, pass that authority's certificate with --tls-ca FILE",
  wrong_host: "; use a host name or address that the certificate lists",
  expired: "; renew it, or correct this machine's clock",
  not_tls: "; if the server does not use TLS, write http:// instead of https://",
  tls_expected: "; write https:// instead of http://",
};

/** Returns "" for any other error. */
export function accessRemedyOf(error: StreamError, listener: "stream" | "admin"): string {
  const variable = listener === "admin" ? "PICO_ADMIN_TOKEN" : "PICO_TOKEN";
  if (error.code === "unauthenticated") return `; log in with pico auth login, or set ${variable}`;
  if (error.code === "permission_denied") {
    const hasAdvice = error.message.includes("; use a token");
    return hasAdvice ? "; get one with pico admin tokens issue" : "; use a token that allows it, from pico admin tokens issue";
  }
  const failure = tlsFailureOf(error.cause);
  return failure === null ? "" : TLS_REMEDIES[failure];
}

/** Removes the server's advice for a missing or invalid token, which the command line replaces with its own. */
export function withoutHeaderAdvice(message: string): string {
  return message.replace(/; (send the header Authorization: .*|get a new (one|token))$/, "");
}
