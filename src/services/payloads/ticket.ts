/**
 * A ticket is the signed record of a reservation, which the client holds so that the cluster need not:
 *
 *     pt1.<the fields as a JSON array, base64url>.<HMAC-SHA256 of everything before this dot, base64url>
 */
import { timingSafeEqual } from "node:crypto";
import { TICKET_PREFIX } from "../../domain/claim-check.ts";
import type { Digest } from "../../io/storage/object-store.ts";
import { utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import type { PayloadName } from "../../metadata/state/payload-key.ts";

export interface Ticket extends PayloadName, Digest {
  readonly contentType: string;
  /** Database time. */
  readonly expiresAtMs: number;
  /** The client got a presigned URL. Otherwise only a node can create the object, and it verifies the bytes as it does so. */
  readonly isDirect: boolean;
}

type Fields = [number, number, string, string, number, string, number, boolean];

const BASE64_URL = { alphabet: "base64url", omitPadding: true } as const;

/** Derives the key, so that a ticket is never valid for anything else that the cluster's secret signs. */
export function ticketKeyOf(clusterSecret: string): Uint8Array {
  return new Bun.CryptoHasher("sha256", clusterSecret).update("payload tickets").digest();
}

export function signTicket(key: Uint8Array, ticket: Ticket): string {
  const { scopeId, period, random, sha256, sizeBytes, contentType, expiresAtMs, isDirect } = ticket;
  const fields: Fields = [scopeId, period, random, sha256, sizeBytes, contentType, expiresAtMs, isDirect];
  const signed = TICKET_PREFIX + utf8Encoder.encode(JSON.stringify(fields)).toBase64(BASE64_URL);
  return `${signed}.${signatureOf(key, signed)}`;
}

/** Throws `invalid_ticket` unless the ticket was signed with this key. Does not check its expiry. */
export function openTicket(key: Uint8Array, text: string): Ticket {
  const dot = text.lastIndexOf(".");
  const signed = text.slice(0, dot);
  const given = utf8Encoder.encode(text.slice(dot + 1));
  const expected = utf8Encoder.encode(signatureOf(key, signed));
  if (!signed.startsWith(TICKET_PREFIX) || given.length !== expected.length || !timingSafeEqual(given, expected)) {
    throw new PicoError("invalid_ticket", "the payload ticket was not issued by this cluster; send the ticket of a reservation unchanged");
  }
  const fields: Fields = JSON.parse(utf8Decoder.decode(Uint8Array.fromBase64(signed.slice(TICKET_PREFIX.length), BASE64_URL)));
  const [scopeId, period, random, sha256, sizeBytes, contentType, expiresAtMs, isDirect] = fields;
  return { scopeId, period, random, sha256, sizeBytes, contentType, expiresAtMs, isDirect };
}

function signatureOf(key: Uint8Array, signed: string): string {
  return new Bun.CryptoHasher("sha256", key).update(signed).digest().toBase64(BASE64_URL);
}
