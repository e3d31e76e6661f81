/**
 * A stream's older aborted offsets, which would make its tail state grow without limit. Each page is the only record of a hidden stream.
 * So it is stored, merged and backed up like other records, and any node can read it once it is uploaded.
 *
 *     name:    aborted <stream id>/<end offset, 16 digits>
 *     record:  u8 version 1; varint first offset; the aborted ranges from there to the end offset (`transaction-format.ts`)
 */
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import type { OffsetRanges } from "../records/offset-ranges.ts";
import { decodeRanges, encodeRanges } from "../records/transaction-format.ts";

export const ABORTED_PAGES_PREFIX = "aborted ";

const VERSION = 1;
const OFFSET_DIGITS = 16;

/** All the aborted offsets of a stream in `[from, end)`. */
export interface AbortedSpan {
  readonly from: number;
  readonly end: number;
  readonly ranges: OffsetRanges;
}

export function abortedPagesPrefixOf(streamId: number): string {
  return `${ABORTED_PAGES_PREFIX}${streamId}/`;
}

/** The names of a stream's pages sort by their end offsets. */
export function abortedPageName(streamId: number, end: number): string {
  return abortedPagesPrefixOf(streamId) + String(end).padStart(OFFSET_DIGITS, "0");
}

export function parseAbortedPageName(name: string): { readonly streamId: number; readonly end: number } {
  const [streamId, end] = name.slice(ABORTED_PAGES_PREFIX.length).split("/");
  return { streamId: Number(streamId), end: Number(end) };
}

export function encodeAbortedPage({ from, ranges }: AbortedSpan): Uint8Array {
  const out = new ByteWriter(2 * ranges.length + OFFSET_DIGITS);
  out.u8(VERSION);
  out.varint(from);
  encodeRanges(out, ranges);
  return out.written();
}

/** Throws `corrupt` or `incompatible`. */
export function decodeAbortedPage(name: string, body: Uint8Array): AbortedSpan {
  const reader = new ByteReader(body, 0, body.length, name);
  const version = reader.u8();
  if (version !== VERSION) {
    throw new PicoError("incompatible", `${name} has version ${version}, this program reads version ${VERSION}`, { where: name, version });
  }
  return { from: reader.varint(), end: parseAbortedPageName(name).end, ranges: decodeRanges(reader) };
}
