/**
 * Signed tokens: JSON Web Tokens that no node stores. The key is derived from the cluster secret and from the stored token that signs,
 * so revoking that token ends them, and a copy of the command log cannot make one.
 */

import { createHmac } from "node:crypto";
import { decodeProtectedHeader, errors, jwtVerify, SignJWT } from "jose";
import type { TextMatcher } from "../../domain/auth/matcher.ts";
import type { Audience, Permission, Scope } from "../../domain/auth/scope.ts";
import { decodeStreamsV1, encodeStreamsV1, fitsVersion1 } from "../../domain/auth/scope-format.ts";
import type { TokenLimits } from "../../domain/auth/token-limits.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";

const ALGORITHM = "HS256";

/** What a signed token may do. Without `consumerGroups`, it has those of its signer. */
export type SignedRights = Pick<Scope, "streams" | "ops" | "consumerGroups">;

/** A part of the signing token's scope. `domain/auth/scope-format.ts` describes the two versions. */
export interface ScopeClaims {
  /** In version 2, these two are empty. */
  readonly streams: readonly TextMatcher[];
  readonly ops: readonly Permission[];
  /** Only in version 2. */
  readonly rights?: SignedRights;
  readonly aud: readonly Audience[];
  readonly sub?: string;
  /** Only the token's own. Those of its signer apply too. */
  readonly limits?: TokenLimits;
}

/** The whole scope of the signing token, for one request: one that was redirected, or the download of a payload. */
export interface RedirectClaims {
  /** A hash of the listener, the method, the path and the headers that select an operation. */
  readonly request: string | UserRequest;
}

/** The request of a provider's user, whose scope is the signing token's with their subject filled in. */
export interface UserRequest {
  readonly hash: string;
  readonly subject: string;
  /** For the audit line of the node that carries out a redirected request. */
  readonly name?: string;
  /** When the user's own token expires. */
  readonly expiresAtMs: number;
}

export interface SignedToken {
  /** Empty if no stored token signs: such a token shows only that its maker knows the cluster secret. */
  readonly claims: ScopeClaims | RedirectClaims | Readonly<Record<string, never>>;
  readonly expiresAtMs: number;
}

export function encodeRights(rights: SignedRights): Pick<ScopeClaims, "streams" | "ops" | "rights"> {
  return fitsVersion1(rights) ? { streams: encodeStreamsV1(rights.streams), ops: rights.ops } : { streams: [], ops: [], rights };
}

export function decodeRights({ streams, ops, rights }: ScopeClaims): SignedRights {
  return rights ?? { streams: decodeStreamsV1(streams), ops };
}

/** A stored token has one dot, a signed token two. */
export function isSignedToken(text: string): boolean {
  return text.indexOf(".") !== text.lastIndexOf(".");
}

export function signToken(clusterSecret: string, signer: TokenEntry | null, { claims, expiresAtMs }: SignedToken): Promise<string> {
  return new SignJWT({ ...claims, exp: expiresAtMs / 1000 } as Record<string, unknown>)
    .setProtectedHeader({ alg: ALGORITHM, ...(signer === null ? {} : { kid: signer.id }) })
    .sign(keyOf(clusterSecret, signer));
}

/** Whether the text is a JWT with another algorithm than ours, as a provider's token is. Verifies nothing. */
export function hasOtherAlgorithm(text: string): boolean {
  try {
    return decodeProtectedHeader(text).alg !== ALGORITHM;
  } catch {
    return false;
  }
}

/** Returns the id of the token that is said to have signed, null if none is, and undefined if the text is malformed. Verifies nothing. */
export function claimedSignerOf(text: string): string | null | undefined {
  try {
    const { kid = null } = decodeProtectedHeader(text);
    return kid === null || typeof kid === "string" ? kid : undefined;
  } catch {
    return undefined;
  }
}

/** Returns null if the signature is wrong. The caller checks the expiry, with its own clock. */
export async function verifyToken(clusterSecret: string, signer: TokenEntry | null, text: string): Promise<SignedToken | null> {
  try {
    const options = { algorithms: [ALGORITHM], requiredClaims: ["exp"], currentDate: new Date(0) };
    const { exp = 0, ...claims } = (await jwtVerify(text, keyOf(clusterSecret, signer), options)).payload;
    return { claims: claims as SignedToken["claims"], expiresAtMs: Math.round(exp * 1000) };
  } catch (error) {
    if (error instanceof errors.JOSEError) return null;
    throw error;
  }
}

/** With the time of issue in the key, a bootstrap token that is revoked and stored again does not revive what it had signed. */
function keyOf(clusterSecret: string, signer: TokenEntry | null): Uint8Array {
  const purpose = signer === null ? "database token" : `signed token ${signer.verifier} ${signer.createdAtMs}`;
  return createHmac("sha256", clusterSecret).update(purpose).digest();
}
