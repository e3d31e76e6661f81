/**
 * A parser for server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). Event data stays in bytes, so
 * records that are not valid UTF-8 arrive unchanged.
 */

import { ByteWriter } from "../../lib/bytes.ts";
import { CARRIAGE_RETURN, COLON, LINE_FEED, SPACE } from "../../lib/encoding/ascii.ts";
import { MIB } from "../../lib/units.ts";
import { StreamError } from "../core/errors/stream-error.ts";

/** The largest event held in memory. */
const CLIENT_EVENT_BYTES_MAX = 64 * MIB;

export interface SseEvent {
  /** `message` if the event has no name. */
  readonly name: string;
  /** The data lines, joined by LF. */
  readonly data: Uint8Array;
}

const DATA = [0x64, 0x61, 0x74, 0x61] as const;
/** A buffer that grew beyond this size is released instead of reused. */
const REUSED_BUFFER_BYTES_MAX = 1024 * 1024;

export class SseParser {
  #line = new ByteWriter();
  #data = new ByteWriter();
  #dataLines = 0;
  #name = "";
  /** True if the last chunk ended with CR, so a following LF is part of the same line ending. */
  #isAfterCr = false;
  readonly #decoder = new TextDecoder();

  constructor(readonly eventBytesMax = CLIENT_EVENT_BYTES_MAX) {}

  /** Consumes a chunk and returns the events that it completes. Throws `unsupported` if an event exceeds the limit. */
  push(chunk: Uint8Array): SseEvent[] {
    const events: SseEvent[] = [];
    let lineStart = this.#isAfterCr && chunk[0] === LINE_FEED ? 1 : 0;
    if (chunk.length > 0) this.#isAfterCr = false;
    for (let at = lineStart; at < chunk.length; at++) {
      const byte = chunk[at];
      if (byte !== LINE_FEED && byte !== CARRIAGE_RETURN) continue;
      this.#endLine(chunk, lineStart, at, events);
      if (byte === CARRIAGE_RETURN && chunk[at + 1] === LINE_FEED) at += 1;
      else if (byte === CARRIAGE_RETURN && at + 1 === chunk.length) this.#isAfterCr = true;
      lineStart = at + 1;
    }
    this.#grow(this.#line, chunk, lineStart, chunk.length);
    return events;
  }

  #endLine(chunk: Uint8Array, from: number, to: number, events: SseEvent[]): void {
    if (this.#line.length === 0) {
      // Most lines lie within one chunk and need no copy.
      this.#takeLine(chunk, from, to, events);
    } else {
      this.#grow(this.#line, chunk, from, to);
      this.#takeLine(this.#line.buffer, 0, this.#line.length, events);
      this.#line = emptied(this.#line);
    }
  }

  #takeLine(bytes: Uint8Array, from: number, to: number, events: SseEvent[]): void {
    if (from === to) this.#endEvent(events);
    else if (isData(bytes, from, to)) this.#takeData(bytes, Math.min(from + DATA.length + 1, to), to);
    else this.#takeField(this.#decoder.decode(bytes.subarray(from, to)));
  }

  #takeData(bytes: Uint8Array, from: number, to: number): void {
    if (this.#dataLines > 0) this.#data.u8(LINE_FEED);
    this.#grow(this.#data, bytes, from < to && bytes[from] === SPACE ? from + 1 : from, to);
    this.#dataLines += 1;
  }

  /** Handles any field other than `data`. */
  #takeField(line: string): void {
    const event = /^event(?:: ?(.*))?$/s.exec(line);
    if (event !== null) this.#name = event[1] ?? "";
  }

  #endEvent(events: SseEvent[]): void {
    if (this.#dataLines > 0) events.push({ name: this.#name === "" ? "message" : this.#name, data: this.#data.copy() });
    this.#data = emptied(this.#data);
    this.#dataLines = 0;
    this.#name = "";
  }

  #grow(buffer: ByteWriter, bytes: Uint8Array, from: number, to: number): void {
    if (buffer.length + to - from > this.eventBytesMax) {
      throw new StreamError("unsupported", `an event has more than ${this.eventBytesMax} bytes; follow this stream by long poll`);
    }
    // A record may consist of millions of empty lines, and creating a view for each would be slow.
    if (from < to) buffer.bytes(bytes.subarray(from, to));
  }
}

function isData(bytes: Uint8Array, from: number, to: number): boolean {
  for (let i = 0; i < DATA.length; i++) if (bytes[from + i] !== DATA[i]) return false;
  const end = from + DATA.length;
  return end === to || (end < to && bytes[end] === COLON);
}

function emptied(buffer: ByteWriter): ByteWriter {
  if (buffer.buffer.length > REUSED_BUFFER_BYTES_MAX) return new ByteWriter();
  buffer.length = 0;
  return buffer;
}
