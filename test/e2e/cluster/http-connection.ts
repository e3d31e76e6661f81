/**
 * An HTTP/1.1 connection with one request in flight. Unlike the runtime's HTTP client, it never resends a request after a
 * reset, because these tests depend on knowing how often a request was sent.
 */
import type { Socket } from "bun";

export interface HttpResponse {
  readonly status: number;
  readonly headers: Pick<Head, "get" | "has">;
  readonly body: Buffer;
}

export interface HttpRequest {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "PATCH" | "DELETE";
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  /** The connection is closed if the response is not complete by then. @default 60000 */
  readonly timeoutMs?: number;
}

const STATUS_AT = "HTTP/1.1 ".length;
const HEAD_END = Buffer.from("\r\n\r\n");
const LINE_END = Buffer.from("\r\n");

/** Response headers, parsed lazily: tests read few of them, and the client shares its CPUs with the nodes. */
class Head {
  readonly status: number;
  readonly bodyAt: number;
  readonly #lower: string;

  constructor(private readonly text: string) {
    this.status = Number(text.slice(STATUS_AT, STATUS_AT + 3));
    this.bodyAt = text.length + LINE_END.length;
    this.#lower = text.toLowerCase();
  }

  has(name: string): boolean {
    return this.get(name) !== undefined;
  }

  /** `name` must be lower case. Returns the last value of a repeated header. */
  get(name: string): string | undefined {
    const start = `\n${name}:`;
    const at = this.#lower.lastIndexOf(start);
    return at < 0 ? undefined : this.text.slice(at + start.length, this.text.indexOf("\r", at)).trim();
  }
}

export class HttpConnection {
  readonly #port: number;
  #socket: Socket | null = null;
  #chunks: Buffer[] = [];
  #size = 0;
  #head: Head | null = null;
  #method = "";
  #unsent: Uint8Array = new Uint8Array(0);
  #settle: ((response: HttpResponse | null) => void) | null = null;

  /** Connects to this loopback port on first use, and reconnects after a close. */
  constructor(port: number) {
    this.#port = port;
  }

  /** Returns null if the connection is refused or reset, or on a timeout. The request may then have taken effect. */
  async request(request: HttpRequest): Promise<HttpResponse | null> {
    if (this.#settle !== null) throw new Error("one request at a time");
    const { promise, resolve } = Promise.withResolvers<HttpResponse | null>();
    this.#settle = resolve;
    this.#method = request.method;
    const timer = setTimeout(() => this.close(), request.timeoutMs ?? 60_000);
    try {
      this.#socket ??= await this.#connect();
      this.#send(encodeRequest(request));
    } catch {
      // Nothing is listening, so the caller gets null.
      this.close();
    }
    const response = await promise;
    clearTimeout(timer);
    return response;
  }

  close(): void {
    const socket = this.#socket;
    this.#socket = null;
    this.#finish(null);
    socket?.terminate();
  }

  #connect(): Promise<Socket> {
    return Bun.connect({
      hostname: "127.0.0.1",
      port: this.#port,
      socket: {
        data: (socket, chunk) => this.#receive(socket, Buffer.from(chunk)),
        drain: () => this.#send(new Uint8Array(0)),
        close: (socket) => this.#ended(socket),
        error: (socket) => this.#ended(socket),
      },
    });
  }

  #send(bytes: Uint8Array): void {
    const all = this.#unsent.length === 0 ? bytes : Buffer.concat([this.#unsent, bytes]);
    const written = this.#socket?.write(all) ?? 0;
    this.#unsent = all.subarray(Math.max(written, 0));
  }

  #ended(socket: Socket): void {
    if (socket !== this.#socket) return;
    this.#socket = null;
    this.#finish(null);
  }

  #receive(socket: Socket, chunk: Buffer): void {
    if (socket !== this.#socket) return;
    this.#chunks.push(chunk);
    this.#size += chunk.length;
    this.#head ??= this.#readHead();
    if (this.#head === null) return;
    const headers = this.#head;
    const { status, bodyAt } = headers;
    const body = this.#readBody(headers, bodyAt);
    if (body === null) return;
    if (headers.get("connection") === "close") {
      this.#socket = null;
      socket.end();
    }
    this.#finish({ status, headers, body });
  }

  #finish(response: HttpResponse | null): void {
    this.#chunks = [];
    this.#size = 0;
    this.#head = null;
    this.#unsent = new Uint8Array(0);
    const settle = this.#settle;
    this.#settle = null;
    settle?.(response);
  }

  #joined(): Buffer {
    const joined = this.#chunks.length === 1 ? this.#chunks[0] : Buffer.concat(this.#chunks);
    if (joined === undefined) return Buffer.alloc(0);
    this.#chunks = [joined];
    return joined;
  }

  #readHead(): Head | null {
    const bytes = this.#joined();
    const end = bytes.indexOf(HEAD_END);
    if (end < 0) return null;
    return new Head(bytes.toString("latin1", 0, end + LINE_END.length));
  }

  /** Returns null until the body is complete. */
  #readBody(headers: Head, bodyAt: number): Buffer | null {
    // These responses end with their headers, whatever the headers say about a body (RFC 9112, section 6.3).
    if (this.#method === "HEAD" || headers.status === 204 || headers.status === 304) return Buffer.alloc(0);
    if (headers.get("transfer-encoding") === "chunked") return decodeChunked(this.#joined(), bodyAt);
    const length = Number(headers.get("content-length") ?? 0);
    if (this.#size < bodyAt + length) return null;
    return this.#joined().subarray(bodyAt, bodyAt + length);
  }
}

function encodeRequest({ method, path, headers = {}, body = "" }: HttpRequest): Buffer {
  const all: Record<string, string> = { host: "127.0.0.1", ...headers };
  if (method === "PUT" || method === "POST" || method === "PATCH") all["content-length"] = String(Buffer.byteLength(body));
  let head = `${method} ${path} HTTP/1.1\r\n`;
  for (const name in all) head += `${name}: ${all[name]}\r\n`;
  return typeof body === "string" ? Buffer.from(`${head}\r\n${body}`) : Buffer.concat([Buffer.from(`${head}\r\n`), body]);
}

function decodeChunked(bytes: Buffer, from: number): Buffer | null {
  const parts: Buffer[] = [];
  for (let at = from; ; ) {
    const lineEnd = bytes.indexOf(LINE_END, at);
    if (lineEnd < 0) return null;
    const size = Number.parseInt(bytes.toString("latin1", at, lineEnd), 16);
    const next = lineEnd + 2 + size + 2;
    if (bytes.length < next) return null;
    if (size === 0) return Buffer.concat(parts);
    parts.push(bytes.subarray(lineEnd + 2, lineEnd + 2 + size));
    at = next;
  }
}
