/**
 * Reads one HTTP/1.1 answer (RFC 9112) from the bytes of a connection, piece by piece as they come. Bodies are handed on
 * as parts of the pieces they came in, uncopied.
 *
 * Strict where reading on could take bytes of one answer for those of another: what it does not know ends the connection.
 */
import { KIB } from "../../lib/limits.ts";

/** Head of an owner's answer. */
export const FORWARD_HEAD_BYTES_MAX = 64 * KIB;

export interface AnswerHead {
  readonly status: number;
  /** Names in lower case, in the order sent; values as latin1 text, a character a byte. */
  readonly headers: readonly (readonly [name: string, value: string])[];
}

/** The peer does not speak the protocol. */
export class MalformedAnswer extends Error {
  override readonly name = "MalformedAnswer";
}

type Place =
  /** Lines. */
  | "status"
  | "fields"
  | "chunk size"
  | "chunk end"
  | "trailers"
  /** Bytes. */
  | "body"
  | "chunk"
  /** All that comes until the connection ends. */
  | "rest"
  | "done";

const LF = 0x0a;

export class AnswerParser {
  #place: Place = "status";
  #status = 0;
  #headers: [string, string][] = [];
  #head: AnswerHead | null = null;
  /** Bytes of the body, or of the chunk, that have not come. */
  #left = 0;
  /** Of the line that has not ended. */
  #line = "";
  /** Of lines in a row. */
  #lineBytes = 0;
  #mayStay = true;
  #isCut = false;

  /** `isHead`: the answer to a HEAD has no body, whatever it says. */
  constructor(private readonly isHead: boolean) {}

  /** Null until it is complete. */
  get head(): AnswerHead | null {
    return this.#head;
  }

  get isDone(): boolean {
    return this.#place === "done";
  }

  /** Whether the connection can be used again behind this answer, once it is done. */
  get isConnectionKept(): boolean {
    return this.isDone && this.#mayStay;
  }

  /** The parts of the body in what came. Throws `MalformedAnswer`. */
  push(bytes: Uint8Array): readonly Uint8Array[] {
    const parts: Uint8Array[] = [];
    for (let at = 0; at < bytes.length; ) {
      if (this.#place === "done" && this.#isCut) break;
      if (this.#place === "done") throw new MalformedAnswer("bytes behind the end of an answer");
      at = this.#isInBytes() ? this.#takeBytes(bytes, at, parts) : this.#takeLine(bytes, at);
    }
    return parts;
  }

  /** The connection has ended; whether the answer is complete with that. */
  end(): boolean {
    if (this.#place === "rest") this.#place = "done";
    return this.isDone;
  }

  /** Makes the chunk that is coming the last one; between two chunks the answer is done at once. What follows is not read. */
  cut(): void {
    this.#isCut = true;
    this.#mayStay = false;
    if (this.#place === "chunk size" || this.#place === "chunk end") this.#place = "done";
  }

  #isInBytes(): boolean {
    return this.#place === "body" || this.#place === "chunk" || this.#place === "rest";
  }

  #takeBytes(bytes: Uint8Array, at: number, parts: Uint8Array[]): number {
    const end = this.#place === "rest" ? bytes.length : Math.min(bytes.length, at + this.#left);
    parts.push(bytes.subarray(at, end));
    if (this.#place === "rest") return end;
    this.#left -= end - at;
    if (this.#left === 0) this.#place = this.#place === "body" || this.#isCut ? "done" : "chunk end";
    return end;
  }

  #takeLine(bytes: Uint8Array, at: number): number {
    const lineEnd = bytes.indexOf(LF, at);
    const end = lineEnd < 0 ? bytes.length : lineEnd + 1;
    this.#lineBytes += end - at;
    if (this.#lineBytes > FORWARD_HEAD_BYTES_MAX) throw new MalformedAnswer(`a head of more than ${FORWARD_HEAD_BYTES_MAX} bytes`);
    this.#line += Buffer.from(bytes.buffer, bytes.byteOffset + at, end - at).toString("latin1");
    if (lineEnd < 0) return end;
    const line = this.#line.replace(/\r?\n$/, "");
    this.#line = "";
    this.#readLine(line);
    return end;
  }

  #readLine(line: string): void {
    switch (this.#place) {
      case "status":
        this.#readStatus(line);
        break;
      case "fields":
        if (line === "") this.#endHead();
        else this.#readField(line);
        break;
      case "chunk size":
        this.#readChunkSize(line);
        break;
      case "chunk end":
        if (line !== "") throw new MalformedAnswer("a chunk is longer than it says");
        this.#place = "chunk size";
        break;
      default:
        // Trailers tell nothing that is passed on.
        if (line === "") this.#place = "done";
    }
  }

  #readStatus(line: string): void {
    const [, minor, status] = /^HTTP\/1\.([01]) (\d{3})(?: .*)?$/.exec(line) ?? [];
    if (status === undefined) throw new MalformedAnswer("no status line");
    this.#status = Number(status);
    this.#mayStay = minor === "1";
    this.#headers = [];
    this.#place = "fields";
  }

  #readField(line: string): void {
    const [, name, value] = /^([!#$%&'*+.^_`|~0-9A-Za-z-]+):[ \t]*(.*?)[ \t]*$/.exec(line) ?? [];
    if (name === undefined || value === undefined) throw new MalformedAnswer("a line in the head that is no field");
    this.#headers.push([name.toLowerCase(), value]);
  }

  #endHead(): void {
    this.#lineBytes = 0;
    this.#place = "status";
    // An interim answer: the real one follows.
    if (this.#status < 200) return;
    this.#head = { status: this.#status, headers: this.#headers };
    if (/(^|,)\s*close\s*(,|$)/i.test(this.#valueOf("connection") ?? "")) this.#mayStay = false;
    this.#place = this.#beginBody();
  }

  #beginBody(): Place {
    if (this.isHead || this.#status === 204 || this.#status === 304) return "done";
    const coding = this.#valueOf("transfer-encoding");
    if (coding !== null) {
      if (coding.toLowerCase() !== "chunked") throw new MalformedAnswer("a transfer coding other than chunked");
      return "chunk size";
    }
    const length = this.#valueOf("content-length");
    if (length === null) {
      this.#mayStay = false;
      return "rest";
    }
    if (!/^\d{1,15}$/.test(length)) throw new MalformedAnswer("a length that is no number");
    this.#left = Number(length);
    return this.#left === 0 ? "done" : "body";
  }

  #readChunkSize(line: string): void {
    const [, digits] = /^([0-9A-Fa-f]{1,12})[ \t]*(?:;.*)?$/.exec(line) ?? [];
    if (digits === undefined) throw new MalformedAnswer("a chunk without a size");
    this.#lineBytes = 0;
    this.#left = Number.parseInt(digits, 16);
    this.#place = this.#left === 0 ? "trailers" : "chunk";
  }

  #valueOf(name: string): string | null {
    const values = this.#headers.filter(([given]) => given === name).map(([, value]) => value);
    return values.length === 0 ? null : values.join(", ");
  }
}
