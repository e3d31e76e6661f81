/** The text of a token: its id and its secret, each in unpadded base64url, joined by a dot. */
import { decodeUtf8, utf8Encoder } from "../../lib/bytes.ts";
import type { Random } from "../../lib/random.ts";

export const TOKEN_ID_BYTES_MAX = 96;
const SECRET_BYTES = 32;

const TOKEN = /^([A-Za-z0-9_-]{2,128})\.([A-Za-z0-9_-]{43})$/;
const BASE64URL = { alphabet: "base64url", omitPadding: true } as const;

export interface Token {
  readonly id: string;
  readonly secret: Uint8Array;
}

export function generateToken(id: string, random: Random): Token {
  return { id, secret: random.bytes(SECRET_BYTES) };
}

export function formatToken({ id, secret }: Token): string {
  return `${utf8Encoder.encode(id).toBase64(BASE64URL)}.${secret.toBase64(BASE64URL)}`;
}

/** Returns null unless `text` is exactly what `formatToken` writes, so that a token has one spelling. */
export function parseToken(text: string): Token | null {
  const [, encodedId, encodedSecret] = TOKEN.exec(text) ?? [];
  if (encodedId === undefined || encodedSecret === undefined || encodedId.length % 4 === 1) return null;
  const id = decodeUtf8(Uint8Array.fromBase64(encodedId, BASE64URL));
  const token = id === null ? null : { id, secret: Uint8Array.fromBase64(encodedSecret, BASE64URL) };
  return token !== null && formatToken(token) === text ? token : null;
}
