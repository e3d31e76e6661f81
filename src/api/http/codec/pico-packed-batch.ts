/**
 * Converts the usual Pico batches straight to the stored form, with no object per record: those whose records have a body
 * and at most a key. Any other batch, and any invalid one, is left to the general decoders, which also word the errors.
 */
import { isUtf8 } from "node:buffer";
import { BATCH_RECORDS_MAX } from "../../../domain/limits.ts";
import { type PackedRecords, RecordPacker } from "../../../engine/records/packed-records.ts";
import { readU32 } from "../../../engine/records/record-batch-view.ts";
import type { Steps } from "../../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { BACKSLASH, CLOSE_BRACE, CLOSE_BRACKET, COLON, COMMA, OPEN_BRACE, OPEN_BRACKET, QUOTE } from "../../../lib/encoding/ascii.ts";
import { KIB } from "../../../lib/units.ts";
import { PICO_BINARY_HEADER_BYTES, PICO_BINARY_VERSION } from "../../../wire/pico-binary-batch.ts";
import { JsonText } from "./json-text.ts";

/** Bytes converted per step. */
const STEP_BYTES = 16 * KIB;
/** A step cannot end inside a JSON record, so a batch with a longer one is left to the general decoder. */
const JSON_RECORD_BYTES_MAX = 64 * KIB;

/** Returns null unless `body` is a valid binary batch with at least one record, no headers and no null body. */
export function* packPicoBinaryBatch(body: Uint8Array): Steps<PackedRecords | null> {
  if (body.length < PICO_BINARY_HEADER_BYTES || body[0] !== PICO_BINARY_VERSION) return null;
  const count = readU32(body, 1);
  if (count === 0 || count > BATCH_RECORDS_MAX) return null;
  const packer = new RecordPacker(body);
  let at = PICO_BINARY_HEADER_BYTES;
  while (at < body.length) {
    at = packBinaryRecords(body, at, packer);
    if (at < 0 || packer.count > count) return null;
    if (at < body.length) yield;
  }
  return packer.count === count ? packer.finish() : null;
}

/** Packs one step's records. Returns the position after them, or -1 to give up. */
function packBinaryRecords(body: Uint8Array, start: number, packer: RecordPacker): number {
  const stop = Math.min(body.length, start + STEP_BYTES);
  let at = start;
  while (at < stop) {
    const keyLength = readU32(body, at) | 0;
    const keyStart = at + 4;
    const keyEnd = keyStart + Math.max(0, keyLength);
    const bodyStart = keyEnd + 8;
    if (keyLength < -1 || bodyStart > body.length || readU32(body, keyEnd) !== 0) return -1;
    const bodyLength = readU32(body, keyEnd + 4) | 0;
    at = bodyStart + bodyLength;
    if (bodyLength < 0 || at > body.length) return -1;
    packer.copy(bodyStart, at);
    packer.endRecord(keyStart, keyLength);
  }
  return at;
}

/**
 * Returns null unless `body` is a valid JSON batch whose records have only `body` and perhaps `key`, both as text. A key must
 * have no escapes, and a body no `\u` escapes.
 */
export function* packPicoJsonBatch(body: Uint8Array): Steps<PackedRecords | null> {
  const parser = new JsonBatchParser(body);
  if (!parser.begin() || !isUtf8(body)) return null;
  for (;;) {
    const state = parser.step();
    if (state !== "paused") return state === "done" ? parser.packer.finish() : null;
    yield;
  }
}

const RECORDS_NAME = utf8Encoder.encode('"records"');
const KEY_NAME = utf8Encoder.encode('"key"');
const BODY_NAME = utf8Encoder.encode('"body"');
/** The byte that each escape stands for, indexed by the letter after the backslash; 0 if there is none. */
const UNESCAPED = Uint8Array.from({ length: 256 }, (_, letter) =>
  '"\\/\b\f\n\r\t'.charCodeAt('"\\/bfnrt'.indexOf(String.fromCharCode(letter))),
);

class JsonBatchParser {
  readonly packer: RecordPacker;
  readonly #text: JsonText;
  #at = 0;
  /** Nothing at or after this position is read, which bounds the work for one record. */
  #limit = 0;

  constructor(private readonly body: Uint8Array) {
    this.packer = new RecordPacker(body);
    this.#text = new JsonText(body);
  }

  /** Takes everything before the first record. */
  begin(): boolean {
    this.#extendLimit();
    return this.#take(OPEN_BRACE) && this.#takeName(RECORDS_NAME) && this.#take(OPEN_BRACKET);
  }

  step(): "paused" | "done" | "unsupported" {
    const stop = this.#at + STEP_BYTES;
    while (this.#at < stop) {
      this.#extendLimit();
      if (this.packer.count === BATCH_RECORDS_MAX || !this.#takeRecord()) return "unsupported";
      if (this.#take(COMMA)) continue;
      if (!this.#take(CLOSE_BRACKET) || !this.#take(CLOSE_BRACE)) return "unsupported";
      this.#skipSpace();
      return this.#at === this.body.length ? "done" : "unsupported";
    }
    return "paused";
  }

  #extendLimit(): void {
    this.#limit = Math.min(this.body.length, this.#at + JSON_RECORD_BYTES_MAX);
  }

  #takeRecord(): boolean {
    if (!this.#take(OPEN_BRACE)) return false;
    let hasBody = false;
    let keyStart = 0;
    let keyLength = -1;
    do {
      if (this.#takeName(BODY_NAME)) {
        if (hasBody || !this.#takeBody()) return false;
        hasBody = true;
      } else {
        if (keyLength >= 0 || !this.#takeName(KEY_NAME) || !this.#take(QUOTE)) return false;
        keyStart = this.#at;
        keyLength = this.#text.skip(keyStart, this.#limit) - keyStart;
        this.#at += keyLength;
        if (this.body[this.#at++] !== QUOTE) return false;
      }
    } while (this.#take(COMMA));
    if (!hasBody || !this.#take(CLOSE_BRACE)) return false;
    this.packer.endRecord(keyStart, keyLength);
    return true;
  }

  #takeBody(): boolean {
    const { body, packer } = this;
    if (!this.#take(QUOTE)) return false;
    for (let at = this.#at; at < this.#limit; at += 2) {
      const start = at;
      at = this.#text.skip(start, this.#limit);
      packer.copy(start, at);
      if (body[at] === QUOTE) {
        this.#at = at + 1;
        return true;
      }
      const unescaped = body[at] === BACKSLASH ? (UNESCAPED[body[at + 1] ?? 0] ?? 0) : 0;
      if (unescaped === 0) return false;
      packer.put(unescaped);
    }
    return false;
  }

  /** Takes a member's name and its colon. Without a colon, it leaves the position at the name. */
  #takeName(name: Uint8Array): boolean {
    this.#skipSpace();
    const start = this.#at;
    for (let i = 0; i < name.length; i++) if (this.body[start + i] !== name[i]) return false;
    this.#at += name.length;
    if (this.#take(COLON)) return true;
    this.#at = start;
    return false;
  }

  #take(byte: number): boolean {
    if (this.body[this.#at] !== byte) this.#skipSpace();
    if (this.body[this.#at] !== byte) return false;
    this.#at += 1;
    return true;
  }

  #skipSpace(): void {
    for (; this.#at < this.#limit; this.#at++) {
      const byte = this.body[this.#at];
      if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return;
    }
  }
}
