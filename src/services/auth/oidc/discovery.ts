/** Gets a provider's configuration and public keys, as OpenID Connect Discovery describes. No address ever comes from a token. */

import type { JWK } from "jose";
import { isSecureUrl } from "../../../domain/auth/oidc-settings.ts";
import type { ProviderConnection } from "../../../io/provider-connection.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";
import { messageOf } from "../../../lib/errors.ts";
import { parseBoundedJson } from "../../../wire/bounded-json.ts";
import { quote } from "./quote.ts";

/** For both requests together. */
export const DISCOVERY_TIMEOUT_MS = 5000;
const ASYMMETRIC_KEY_TYPES: readonly unknown[] = ["RSA", "EC", "OKP"];

export interface DiscoveryDeps {
  readonly clock: Clock;
  readonly connection: ProviderConnection;
  readonly stopping?: AbortSignal;
}

export interface Discovered {
  /** The discovery document. Only `issuer` and `jwks_uri` have been checked. */
  readonly configuration: JsonObject;
  /** The asymmetric keys that may verify a signature. */
  readonly keys: readonly JWK[];
}

/** Rejects with an error that says what the operator should check. */
export async function discover(issuer: string, { clock, connection, stopping }: DiscoveryDeps): Promise<Discovered> {
  const timeout = new AbortController();
  const timer = clock.schedule(DISCOVERY_TIMEOUT_MS, () => timeout.abort(new Error(`no response within ${DISCOVERY_TIMEOUT_MS} ms`)));
  const signal = stopping === undefined ? timeout.signal : AbortSignal.any([timeout.signal, stopping]);
  try {
    const configuration = await getDocument(connection, `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`, signal);
    if (configuration.issuer !== issuer) {
      throw new Error(`the provider calls itself ${quote(configuration.issuer)}, not ${quote(issuer)}; --oidc-issuer must match exactly`);
    }
    const keysUrl = keysUrlOf(configuration, issuer);
    const { keys } = await getDocument(connection, keysUrl, signal);
    if (!Array.isArray(keys)) throw new Error(`${keysUrl} has no list of keys`);
    return { configuration, keys: keys.filter(isSigningKey) };
  } finally {
    timer.cancel();
  }
}

async function getDocument(connection: ProviderConnection, url: string, signal: AbortSignal): Promise<JsonObject> {
  try {
    const { status, text } = await connection.get(url, signal);
    if (status !== 200) throw new Error(`the status is ${status}`);
    const document = parseBoundedJson(text, "the response");
    if (!isObject(document)) throw new Error("the response is not a JSON object");
    return document;
  } catch (error) {
    throw new Error(`cannot get ${url}: ${error instanceof SyntaxError ? "the response is not JSON" : messageOf(error)}`, { cause: error });
  }
}

function keysUrlOf({ jwks_uri: given }: JsonObject, issuer: string): string {
  const url = endpointOf(given, issuer);
  if (url !== null) return url;
  throw new Error(`the provider's jwks_uri is ${quote(given)}, but must be an HTTPS URL`);
}

/** Returns null unless it is a secure URL. Only a provider that is itself on loopback may name a port of the caller's own host. */
export function endpointOf(given: unknown, issuer: string): string | null {
  const url = typeof given === "string" ? URL.parse(given) : null;
  return url !== null && isSecureUrl(url) && (url.protocol === "https:" || issuer.startsWith("http:")) ? url.href : null;
}

function isSigningKey(key: unknown): key is JWK {
  return isObject(key) && ASYMMETRIC_KEY_TYPES.includes(key.kty) && (key.use ?? "sig") === "sig";
}
