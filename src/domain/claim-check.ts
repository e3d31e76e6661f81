/**
 * The claim check: the stored body of a record that refers to a payload, and what readers that know nothing of payloads get.
 *
 *     {"payload":{"size":5,"sha256":"…","contentType":"video/mp4","url":"/_sys/payloads/<path>?type=video%2Fmp4"}}
 *
 * Any client can store a body like this. Only the record's mark, which the server sets, makes it a reference.
 */
import { utf8Decoder, utf8Encoder } from "../lib/bytes.ts";

export const PAYLOADS_PATH = "/_sys/payloads";
/** Every ticket begins with this. */
export const TICKET_PREFIX = "pt1.";

const CLAIM_CHECK_START = utf8Encoder.encode('{"payload":{"size":');

export interface ClaimCheck {
  /** The size of the payload, in bytes. */
  readonly size: number;
  /** 64 lower-case hex digits. */
  readonly sha256: string;
  /** The media type that the writer gave the payload. */
  readonly contentType: string;
  /** The path and query under which any node's Pico listener serves the payload. */
  readonly url: string;
}

/** What a JSON record says about its payload: the claim check, and the name from the record's header, which `url` then has too. */
export interface PayloadReference extends ClaimCheck {
  /** The name that the writer gave, if any. Do not use it as a path without checking it. */
  readonly fileName?: string;
}

export function withFileName(claim: ClaimCheck, fileName: string): PayloadReference {
  return { ...claim, url: `${claim.url}&name=${encodeURIComponent(fileName)}`, fileName };
}

export function encodeClaimCheck(path: string, size: number, sha256: string, contentType: string): Uint8Array {
  const payload: ClaimCheck = { size, sha256, contentType, url: `${PAYLOADS_PATH}/${path}?type=${encodeURIComponent(contentType)}` };
  return utf8Encoder.encode(JSON.stringify({ payload }));
}

/** `body` must be that of a marked record, so its shape is trusted. */
export function decodeClaimCheck(body: Uint8Array): ClaimCheck {
  return (JSON.parse(utf8Decoder.decode(body)) as { readonly payload: ClaimCheck }).payload;
}

/** The inverse of how `encodeClaimCheck` builds the URL. */
export function pathOfClaimCheck({ url }: ClaimCheck): string {
  return url.slice(PAYLOADS_PATH.length + 1, url.indexOf("?"));
}

/** False only if the body is not a claim check. */
export function resemblesClaimCheck(body: Uint8Array | null): boolean {
  if (body === null) return false;
  for (let at = 0; at < CLAIM_CHECK_START.length; at++) if (body[at] !== CLAIM_CHECK_START[at]) return false;
  return true;
}
