/** Tells an access token from the other tokens of a provider, which have the same key, often the same header, and sometimes the same audience. */
import type { OidcSettings } from "../../../domain/auth/oidc-settings.ts";
import { type Claims, refusal, wrongClaim } from "./claims.ts";

/** Entra's and Authentik's access tokens have one of these, and their ID tokens have none. */
const ACCESS_TOKEN_CLAIMS = ["scp", "scope", "azp", "client_id"];
/** Dex's subject is a protocol buffer with two strings, the ids of the user and of the connector. These are their tags. */
const DEX_SUBJECT_TAGS = [0x0a, 0x12];

/** Throws `unauthenticated` for an ID token, a logout token, or the token of a sign-in that is not complete. */
export function checkKind(claims: Claims, { audience, clientId }: OidcSettings): void {
  const mark = findOtherKindMark(claims);
  if (mark !== undefined) throw wrongClaim(mark, claims[mark], "that marks an ID token or a logout token, so send an access token instead");
  // Clerk issues these while a required step, such as a new password or a second factor, is still open.
  if (claims.sts === "pending") throw wrongClaim("sts", claims.sts, "the user must finish signing in first");
  // Every ID token of the dashboard then has the right audience, and some have no mark.
  if (audience !== clientId || ACCESS_TOKEN_CLAIMS.some((name) => claims[name] !== undefined) || isFromDex(claims)) return;
  const problem = `the token may be an ID token, because its audience is a client's id and it has none of the claims ${ACCESS_TOKEN_CLAIMS.join(", ")}`;
  throw refusal(`${problem}; send an access token, or give the provider's access tokens an audience other than --oidc-client-id`);
}

/** Returns the claim that marks an ID token or a logout token. Some access tokens have a `nonce`, so that is no mark. */
function findOtherKindMark(claims: Claims): string | undefined {
  // Google's token for pages may have `at_hash` alone.
  if (claims.at_hash !== undefined && claims.auth_time !== undefined && !isFromDex(claims)) return "at_hash";
  // Keycloak sets `typ`, and Cognito `token_use`.
  const declared = ["typ", "token_use"].find((name) => /^(id|logout)$/i.test(typeof claims[name] === "string" ? claims[name] : ""));
  return declared ?? ["c_hash", "events"].find((name) => claims[name] !== undefined);
}

/** Dex makes its access tokens with the code for ID tokens, so only `c_hash` tells the two apart. It always sets `at_hash`. */
function isFromDex({ sub, at_hash }: Claims): boolean {
  if (typeof sub !== "string" || at_hash === undefined) return false;
  const bytes = Buffer.from(sub, "base64url");
  let at = 0;
  for (const tag of DEX_SUBJECT_TAGS) {
    const [found, low = 0, high = 0] = bytes.subarray(at);
    if (found !== tag) return false;
    // The length is a varint, of which two bytes are enough for any subject.
    at += low < 128 ? 2 + low : 3 + (low - 128) + high * 128;
  }
  return at === bytes.length;
}
