/**
 * Reads a provider's access token, and checks all of it except the signature (RFC 8725 and 9068). That comes second, so a token that is
 * wrong anyway causes no request to the provider, and gets its 401 even while the provider is down.
 */
import { decodeJwt, decodeProtectedHeader } from "jose";
import { type OidcSettings, USER_TOKEN_BYTES_MAX } from "../../../domain/auth/oidc-settings.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { type Claims, refusal, wrongClaim } from "./claims.ts";
import { quote } from "./quote.ts";
import { readRoles } from "./role-claim.ts";
import { checkKind } from "./token-kind.ts";
import { readUserName } from "./user-name.ts";

/** With a symmetric algorithm, anyone could sign with the text of a public key. */
export const ALGORITHMS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519"];
const TYPES = /^(application\/)?(at\+)?jwt$/i;
/** How far the provider's clock may differ from this node's. An expiry gets no such allowance. */
export const CLOCK_SKEW_MS = 30_000;
/** The range of a `Date`. */
const TIME_MS_MAX = 8.64e15;
/** The standard allows 255 characters, but Dex encodes a whole LDAP name in a subject. */
const USER_SUBJECT_BYTES_MAX = STREAM_NAME_BYTES_MAX;

export const OPAQUE_TOKEN_ADVICE = "a provider's token must be a signed JWT, which some send only if the sign-in names the audience";

export interface AccessToken {
  readonly subject: string;
  /** A login, address or name for audit lines. Null if the token has none. */
  readonly name: string | null;
  /** Null if the token lacks the claim. */
  readonly roles: readonly string[] | null;
  readonly issuedAtMs: number | null;
  readonly expiresAtMs: number;
}

/** Throws `unauthenticated`, with the name of the claim that is wrong. The result is not to be trusted until the signature is verified. */
export function readAccessToken(text: string, settings: OidcSettings, nowMs: number): AccessToken {
  checkSize(text);
  const { header, claims } = decode(text);
  checkHeader(header);
  if (claims.iss !== settings.issuer) throw wrongClaim("iss", claims.iss, `this server accepts only ${quote(settings.issuer)}`);
  checkAudience(claims, settings);
  checkKind(claims, settings);
  if (claims.cnf !== undefined)
    throw refusal("the token's claim cnf binds it to a key, which this server cannot check; use a bearer token");
  const expiresAtMs = timeOf(claims, "exp");
  if (expiresAtMs === null) throw wrongClaim("exp", undefined, "a token must expire");
  if (nowMs >= expiresAtMs) throw refusal(`the token expired at ${new Date(expiresAtMs).toISOString()} (claim exp); get a new token`);
  if ((timeOf(claims, "nbf") ?? 0) > nowMs + CLOCK_SKEW_MS) {
    throw wrongClaim("nbf", claims.nbf, "that is in the future, so check the clocks of the provider and this node");
  }
  return {
    subject: subjectOf(claims),
    name: readUserName(claims),
    roles: readRoles(claims, settings.rolesClaim),
    issuedAtMs: timeOf(claims, "iat"),
    expiresAtMs,
  };
}

/** Returns when a JWT says that it expires, or null if it names no valid time. Verifies nothing. */
export function claimedExpiryOf(text: string): number | null {
  try {
    return timeOf(decodeJwt(text), "exp");
  } catch {
    return null;
  }
}

/** Whether a JWT says who issued it, which this server's own never do. Verifies nothing. */
export function namesIssuer(text: string): boolean {
  try {
    return decodeJwt(text).iss !== undefined;
  } catch {
    return false;
  }
}

function checkSize({ length }: string): void {
  if (length <= USER_TOKEN_BYTES_MAX) return;
  const remedy = "set up the provider to send only the roles that this application needs";
  throw refusal(`the token has ${length} bytes, and the limit is ${USER_TOKEN_BYTES_MAX}; ${remedy}`);
}

function decode(text: string): { readonly header: Claims; readonly claims: Claims } {
  try {
    return { header: decodeProtectedHeader(text), claims: decodeJwt(text) };
  } catch {
    throw refusal(`the token is malformed or encrypted; ${OPAQUE_TOKEN_ADVICE}`);
  }
}

function checkHeader({ alg, typ, crit }: Claims): void {
  if (typeof alg !== "string" || !ALGORITHMS.includes(alg)) {
    throw refusal(`the token's header alg is ${quote(alg)}; set up the provider to sign with an asymmetric key, such as RS256 or ES256`);
  }
  if (typ !== undefined && (typeof typ !== "string" || !TYPES.test(typ))) {
    throw refusal(`the token's header typ is ${quote(typ)}; send an access token, whose type is JWT or at+jwt`);
  }
  if (crit !== undefined) throw refusal(`the token's header crit is ${quote(crit)}; this server supports no extensions`);
}

function checkAudience({ aud }: Claims, { audience }: OidcSettings): void {
  if ([aud].flat().includes(audience)) return;
  const hint = aud === undefined ? ". Some do that only if the sign-in has the parameter resource, which --oidc-resource sets" : "";
  throw wrongClaim("aud", aud, `set up the provider to send the audience ${quote(audience)} in its access tokens${hint}`);
}

/** Whether a scope can hold the subject depends on the user's role, so `user-scope.ts` checks that. */
function subjectOf({ sub }: Claims): string {
  if (typeof sub === "string" && /^[^\p{Cc}\p{Cs}]+$/u.test(sub) && Buffer.byteLength(sub) <= USER_SUBJECT_BYTES_MAX) return sub;
  throw wrongClaim("sub", sub, `it must be text of 1 to ${USER_SUBJECT_BYTES_MAX} bytes, without control characters`);
}

/** Returns null if the claim is absent. */
function timeOf(claims: Claims, name: string): number | null {
  const seconds = claims[name];
  if (seconds === undefined) return null;
  if (typeof seconds === "number" && Math.abs(seconds * 1000) <= TIME_MS_MAX) return Math.floor(seconds * 1000);
  throw wrongClaim(name, seconds, "it must be a time in Unix seconds");
}
