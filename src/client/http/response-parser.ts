/** Parses one HTTP/1.1 response (RFC 9112) from the bytes of its connection, however those are split. It does no I/O. */
import { KIB } from "../../lib/units.ts";

/** The most bytes between two parts of a body, or before the first. */
const LINES_BYTES_MAX = 64 * KIB;
const LINE_FEED = 0x0a;
const STATUS_LINE = /^HTTP\/1\.([01]) ([1-5]\d\d)(?: |$)/;
const CONTENT_LENGTH = /^\d{1,15}$/;
const CHUNK_SIZE = /^([0-9a-f]{1,12})[ \t]*(?:;|$)/i;
const LAST_CODING_IS_CHUNKED = /(?:^|,)\s*chunked$/i;
const CLOSES_CONNECTION = /(?:^|,)\s*close\s*(?:,|$)/i;

/** What the parser uses of Node's `Buffer`. */
export type ReceivedBytes = Uint8Array<ArrayBuffer> & { toString(encoding: "latin1", start: number, end: number): string };

export interface ResponseHead {
  readonly status: number;
  readonly headers: Headers;
}

/** What comes next on the connection. */
type Expected = "statusLine" | "header" | "body" | "chunkSize" | "chunk" | "chunkEnd" | "trailer" | "nothing";

export class ResponseParser {
  #expected: Expected = "statusLine";
  #status = 0;
  #headers = new Headers();
  #head: ResponseHead | null = null;
  #unfinishedLine = "";
  #linesBytes = 0;
  /** The rest of the body or of the chunk. It is infinite for a body that ends with the connection. */
  #leftBytes = 0;
  #keepsConnection = false;

  constructor(private readonly requestMethod: string) {}

  /** Null until all headers have arrived. */
  get head(): ResponseHead | null {
    return this.#head;
  }

  get isComplete(): boolean {
    return this.#expected === "nothing";
  }

  /** Whether the connection may carry another request once the response is complete. */
  get keepsConnection(): boolean {
    return this.#keepsConnection;
  }

  /** Returns the parts of the body that are in these bytes. Throws if the response is malformed. */
  push(bytes: ReceivedBytes): Uint8Array<ArrayBuffer>[] {
    const parts: Uint8Array<ArrayBuffer>[] = [];
    let at = 0;
    while (at < bytes.length && !this.isComplete) {
      if (this.#expected === "body" || this.#expected === "chunk") {
        const end = Math.min(at + this.#leftBytes, bytes.length);
        parts.push(bytes.subarray(at, end));
        this.#noteBodyBytes(end - at);
        at = end;
      } else at = this.#readLine(bytes, at);
    }
    // The next request would take the surplus for its response.
    if (at < bytes.length) this.#keepsConnection = false;
    return parts;
  }

  /** Call it when the server has closed the connection in good order. That completes a body which has no length. */
  noteEnd(): void {
    if (this.#leftBytes === Number.POSITIVE_INFINITY) this.#expected = "nothing";
  }

  #noteBodyBytes(count: number): void {
    this.#linesBytes = 0;
    this.#leftBytes -= count;
    if (this.#leftBytes === 0) this.#expected = this.#expected === "chunk" ? "chunkEnd" : "nothing";
  }

  /** Returns the position after the line, or after all the bytes if the line goes on. */
  #readLine(bytes: ReceivedBytes, start: number): number {
    const lineFeedAt = bytes.indexOf(LINE_FEED, start);
    const end = lineFeedAt === -1 ? bytes.length : lineFeedAt + 1;
    this.#linesBytes += end - start;
    if (this.#linesBytes > LINES_BYTES_MAX) throw invalidResponse(`its headers exceed ${LINES_BYTES_MAX} bytes`);
    const text = this.#unfinishedLine + bytes.toString("latin1", start, end);
    this.#unfinishedLine = lineFeedAt === -1 ? text : "";
    if (lineFeedAt !== -1) this.#parseLine(text.slice(0, text.endsWith("\r\n") ? -2 : -1));
    return end;
  }

  #parseLine(line: string): void {
    switch (this.#expected) {
      case "statusLine":
        this.#parseStatusLine(line);
        break;
      case "header":
        if (line === "") this.#endHead();
        else this.#parseHeader(line);
        break;
      case "chunkSize":
        this.#parseChunkSize(line);
        break;
      case "chunkEnd":
        if (line !== "") throw invalidResponse("a chunk is longer than its size");
        this.#expected = "chunkSize";
        break;
      case "trailer":
        if (line === "") this.#expected = "nothing";
    }
  }

  #parseStatusLine(line: string): void {
    const match = STATUS_LINE.exec(line);
    if (match === null) throw invalidResponse("it has no status line");
    const [, minorVersion, status] = match;
    this.#status = Number(status);
    this.#keepsConnection = minorVersion === "1";
    this.#expected = "header";
  }

  #parseHeader(line: string): void {
    const colonAt = line.indexOf(":");
    if (colonAt < 1) throw invalidResponse("a header has no name");
    this.#headers.append(line.slice(0, colonAt), line.slice(colonAt + 1));
  }

  #endHead(): void {
    const status = this.#status;
    const headers = this.#headers;
    if (status < 200) {
      // The final response follows an interim one.
      this.#headers = new Headers();
      this.#expected = "statusLine";
      return;
    }
    if (this.requestMethod === "HEAD" || status === 204 || status === 304) this.#expected = "nothing";
    else this.#beginBody(headers);
    if (CLOSES_CONNECTION.test(headers.get("connection") ?? "")) this.#keepsConnection = false;
    this.#head = { status, headers };
  }

  #beginBody(headers: Headers): void {
    const codings = headers.get("transfer-encoding");
    const length = headers.get("content-length");
    if (length !== null) {
      if (codings !== null) throw invalidResponse("it has both Content-Length and Transfer-Encoding");
      if (!CONTENT_LENGTH.test(length)) throw invalidResponse("its Content-Length is not a number");
      this.#leftBytes = Number(length);
      this.#expected = this.#leftBytes === 0 ? "nothing" : "body";
    } else if (LAST_CODING_IS_CHUNKED.test(codings ?? "")) {
      this.#expected = "chunkSize";
    } else {
      this.#leftBytes = Number.POSITIVE_INFINITY;
      this.#keepsConnection = false;
      this.#expected = "body";
    }
  }

  #parseChunkSize(line: string): void {
    const size = CHUNK_SIZE.exec(line)?.[1];
    if (size === undefined) throw invalidResponse("a chunk has no size");
    this.#leftBytes = Number.parseInt(size, 16);
    this.#expected = this.#leftBytes === 0 ? "trailer" : "chunk";
  }
}

function invalidResponse(problem: string): Error {
  return new Error(`the response is not valid HTTP: ${problem}`);
}
