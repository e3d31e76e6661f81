/** The JSON documents with which requests about subscriptions are answered, errors included. */
import { controlUrl, linkDocument, relativePath } from "../../../services/subscriptions/documents.ts";
import type { Offer, SigningKey, SubscriptionDescription } from "../../../services/subscriptions/subscription-service.ts";
import { toRejection } from "../../../wire/error-table.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { allowedMethods } from "../pipeline/preflight.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { durableStreamsResponse } from "./responses.ts";

export function jsonResponse(exchange: Exchange, status: number, document: object, head: ResponseHeaders = {}): Response {
  const headers = { "content-type": "application/json", "cache-control": NO_STORE, ...head };
  return durableStreamsResponse(exchange, status, JSON.stringify(document), headers);
}

/** `signingKey` is called only for a webhook. */
export function subscriptionDocument(
  { config, createdAtMs, failure, links }: SubscriptionDescription,
  baseUrl: string,
  signingKey: () => SigningKey,
): object {
  const { root, id, delivery } = config;
  const signing = () => ({ alg: "ed25519", kid: signingKey().kid, jwks_url: `${controlUrl(baseUrl, root)}/jwks.json` });
  return {
    id,
    subscription_id: id,
    type: delivery.type,
    pattern: config.pattern,
    streams: links.map((link) => linkDocument(root, link)),
    webhook: delivery.type === "webhook" ? { url: delivery.url, signing: signing() } : null,
    wake_stream: delivery.type === "pull-wake" ? relativePath(root, delivery.wakeStream) : null,
    lease_ttl_ms: config.leaseTtlMs,
    created_at: formatTimestamp(createdAtMs),
    status: failure === null ? "active" : "failed",
    description: config.description,
    last_error: failure?.message ?? null,
    next_attempt_at: failure === null ? null : formatTimestamp(failure.retryAtMs),
  };
}

export function claimDocument({ config, wakeId, generation, token, links }: Offer): object {
  const streams = links.map((link) => linkDocument(config.root, link));
  return { wake_id: wakeId, generation, token, streams, lease_ttl_ms: config.leaseTtlMs };
}

export function keySetDocument({ kid, x }: SigningKey): object {
  return { keys: [{ kty: "OKP", crv: "Ed25519", kid, use: "sig", alg: "EdDSA", x }] };
}

/** An error for which the protocol has no code gets this server's, in upper case. Errors that become a 500 are logged. */
export function subscriptionError(exchange: Exchange, error: unknown, log: ProtocolContext["log"]): Response {
  const { status, errorCode, code: wireCode, message, details } = toRejection(error);
  const fallback = errorCode === "bad_request" ? "INVALID_REQUEST" : (status === 413 ? errorCode : wireCode).toUpperCase();
  const code = details.subscriptionCode ?? fallback;
  if (status === 500) log.error("request failed", { method: exchange.method, path: exchange.rawPath, error });
  const holder = code === "ALREADY_CLAIMED" ? { current_holder: details.holder, generation: details.generation } : {};
  const document = { error: { code, message, ...holder } };
  if (code === "TOKEN_INVALID") return jsonResponse(exchange, 401, document);
  if (status === 405) return jsonResponse(exchange, status, document, { allow: allowedMethods(exchange) });
  return jsonResponse(exchange, status, document, status === 503 ? { "retry-after": String(details.retryAfterSeconds ?? 1) } : {});
}
