/**
 * The key pair with which SQS clients sign requests on behalf of a stored token. Their signatures need a shared secret, and only the hash
 * of a token is stored. So the secret key is derived, like that of signed tokens: nothing is stored, and it ends with the token.
 */
import { createHmac } from "node:crypto";
import type { Audience } from "../../domain/auth/scope.ts";
import { decodeUtf8, utf8Encoder } from "../../lib/bytes.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";

/** SQS reaches nothing but queues, which belong to the Pico listener. */
export const SQS_AUDIENCE: Audience = "pico";

const ACCESS_KEY_PREFIX = "PICO";
/** The length of AWS's secret keys. */
const SECRET_LENGTH = 40;

/** Both have only letters and digits, so they need no escaping in a URL. */
export interface SqsKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export function sqsKeysOf(clusterSecret: string, { id, verifier, createdAtMs }: TokenEntry): SqsKeys {
  return {
    accessKeyId: ACCESS_KEY_PREFIX + utf8Encoder.encode(id).toHex().toUpperCase(),
    secretAccessKey: createHmac("sha256", clusterSecret).update(`sqs key ${verifier} ${createdAtMs}`).digest("hex").slice(0, SECRET_LENGTH),
  };
}

/** Returns null if no token could have this access key. */
export function tokenIdOf(accessKeyId: string): string | null {
  const hex = accessKeyId.slice(ACCESS_KEY_PREFIX.length);
  return accessKeyId.startsWith(ACCESS_KEY_PREFIX) && /^([0-9A-F]{2})+$/.test(hex) ? decodeUtf8(Uint8Array.fromHex(hex)) : null;
}
