/**
 * A fake S3 server on a free loopback port, for behaviour that a real one cannot produce on demand: scripted faults, vendor
 * quirks and clock skew. It validates the signature's format and time and the body hash. It responds 400 to any request that it
 * does not model, and `stop` then throws.
 */
import { createHash } from "node:crypto";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";

export interface FakeRequest {
  readonly method: string;
  /** Empty for requests about the bucket. */
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

export interface FakeAnswer {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

/** A fault that replaces the normal response to a request. */
export type Fault =
  /** Sends this response without executing the request. */
  | { readonly kind: "answer"; readonly answer: FakeAnswer }
  /** Executes the request and modifies the response. */
  | { readonly kind: "change"; readonly change: (answer: FakeAnswer) => FakeAnswer }
  /** Resets the connection, after executing the request if `isDone` is set. */
  | { readonly kind: "reset"; readonly isDone: boolean }
  /** Sends the headers and half of the body, then closes the connection. */
  | { readonly kind: "cut" }
  /** Sends the headers, then the body in `parts` chunks with a pause before each. */
  | { readonly kind: "slow"; readonly parts: number; readonly pauseMs: number }
  /** Sends headers without a length, then `bytes` bytes unless the client disconnects first. */
  | { readonly kind: "flood"; readonly bytes: number }
  /** Executes the request but never responds. */
  | { readonly kind: "silence" };

/** The ways in which a store deviates from Amazon S3. */
export interface Habits {
  readonly ignoresConditions?: boolean;
  readonly hasNoConditions?: boolean;
  /** Only an archive is written without a condition, so any other such PUT is a mistake. */
  readonly isArchive?: boolean;
  readonly dropsMetadata?: boolean;
  /** Silently truncates list pages to this many keys. */
  readonly cutsListsAt?: number;
  readonly listsUnordered?: boolean;
  readonly hasNoBatchDelete?: boolean;
  readonly wantsContentMd5?: boolean;
  readonly refusesChecksums?: boolean;
  /** Like a bucket with Object Lock and a default retention. */
  readonly requiresChecksums?: boolean;
  readonly ignoresRanges?: boolean;
  /** Omits the deleted keys from the DeleteObjects response. */
  readonly namesNoDeleted?: boolean;
  /** Keys that cannot be deleted. */
  readonly locked?: ReadonlySet<string>;
  /** How far the store's clock is ahead. */
  readonly clockAheadMs?: number;
  /** The latency of each PUT, regardless of concurrency. */
  readonly putMs?: number;
  /** The upload time per KiB of a PUT. A PUT that is aborted during that time has no effect. */
  readonly uploadMsPerKib?: number;
}

interface StoredObject {
  readonly bytes: Uint8Array;
  readonly metadata: Readonly<Record<string, string>>;
  readonly contentType: string;
  readonly modifiedMs: number;
}

interface PlannedFault {
  readonly match: (request: FakeRequest) => boolean;
  readonly fault: Fault;
  times: number;
}

export const FAKE_BUCKET = "fake-bucket";

export class FakeS3 {
  readonly objects = new Map<string, StoredObject>();
  readonly requests: FakeRequest[] = [];
  habits: Habits;
  /** The total bytes that `flood` faults have sent. */
  floodedBytes = 0;
  #faults: PlannedFault[] = [];
  readonly #unmodelled: string[] = [];
  readonly #server: Server;
  #port = 0;

  private constructor(habits: Habits) {
    this.habits = habits;
    this.#server = createServer((request, response) => void this.#serve(request, response));
  }

  static async start(habits: Habits = {}): Promise<FakeS3> {
    const fake = new FakeS3(habits);
    await new Promise<void>((resolve) => fake.#server.listen(0, "127.0.0.1", resolve));
    const address = fake.#server.address();
    if (address === null || typeof address === "string") throw new Error("a server without a port");
    fake.#port = address.port;
    return fake;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** Applies the fault to the next `times` matching requests. Faults that were planned earlier take precedence. */
  plan(match: (request: FakeRequest) => boolean, fault: Fault, times = 1): void {
    this.#faults.push({ match, fault, times });
  }

  /** Clears all planned faults. */
  forget(): void {
    this.#faults = [];
  }

  count(match: (request: FakeRequest) => boolean): number {
    return this.requests.filter(match).length;
  }

  /** Stops the server. Throws if it received a request that it does not model. */
  async stop(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
    if (this.#unmodelled.length > 0) throw new Error(`not modelled: ${this.#unmodelled.join("; ")}`);
  }

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const parts: Uint8Array[] = [];
    try {
      for await (const part of incoming) parts.push(part as Uint8Array);
    } catch {
      // The client aborted its upload, which then has no effect.
      return;
    }
    const url = new URL(incoming.url ?? "", "http://fake");
    const [, bucket, ...key] = decodeURIComponent(url.pathname).split("/");
    const request: FakeRequest = {
      method: incoming.method ?? "",
      key: key.join("/"),
      query: url.searchParams,
      headers: Object.fromEntries(Object.entries(incoming.headers).map(([name, value]) => [name, String(value)])),
      body: Buffer.concat(parts),
    };
    this.requests.push(request);
    const planned = this.#faults.find(({ match, times }) => times > 0 && match(request));
    if (planned !== undefined) planned.times -= 1;
    const fault = planned?.fault ?? null;
    if (fault?.kind === "answer") return this.#send(response, request, fault.answer);
    if (fault?.kind === "reset" && !fault.isDone) return void incoming.socket.destroy();
    if (!(await this.#arrives(request, incoming))) return;
    const answer = bucket === FAKE_BUCKET ? this.#execute(request) : refusal(404, "NoSuchBucket");
    if (fault?.kind === "reset") return void incoming.socket.destroy();
    if (fault?.kind === "silence") return;
    if (fault?.kind === "flood") return this.#flood(response, answer, fault.bytes);
    if (fault?.kind === "slow") return this.#dribble(incoming, answer, fault.parts, fault.pauseMs);
    if (fault?.kind === "cut") return this.#cut(incoming, request, answer);
    if (request.method === "PUT" && this.habits.putMs !== undefined) await Bun.sleep(this.habits.putMs);
    this.#send(response, request, fault?.kind === "change" ? fault.change(answer) : answer);
  }

  async #arrives({ method, body }: FakeRequest, { socket }: IncomingMessage): Promise<boolean> {
    const { uploadMsPerKib } = this.habits;
    if (method !== "PUT" || uploadMsPerKib === undefined) return true;
    await Bun.sleep((uploadMsPerKib * body.length) / 1024);
    return !socket.destroyed;
  }

  #send(response: ServerResponse, { method }: FakeRequest, { status, headers = {}, body = "" }: FakeAnswer): void {
    const bytes = Buffer.from(body);
    response.writeHead(status, {
      date: new Date(this.#nowMs()).toUTCString(),
      ...(status === 204 ? {} : { "content-length": String(bytes.length) }),
      ...headers,
    });
    response.end(method === "HEAD" ? undefined : bytes);
  }

  #cut({ socket }: IncomingMessage, _: FakeRequest, { status, headers = {}, body = "" }: FakeAnswer): void {
    const bytes = Buffer.from(body);
    const lines = [`HTTP/1.1 ${status} OK`, ...Object.entries(headers).map(([name, value]) => `${name}: ${value}`)];
    socket.write(`${lines.join("\r\n")}\r\nContent-Length: ${bytes.length}\r\n\r\n`);
    socket.write(bytes.subarray(0, bytes.length / 2));
    setTimeout(() => socket.destroy(), 20);
  }

  async #flood(response: ServerResponse, { status, headers = {} }: FakeAnswer, bytes: number): Promise<void> {
    response.writeHead(status, headers);
    const part = new Uint8Array(64 * 1024);
    const closed = new Promise((resolve) => response.once("close", resolve));
    for (let sent = 0; sent < bytes && !response.closed; sent += part.length) {
      this.floodedBytes += part.length;
      if (!response.write(part)) await Promise.race([new Promise((resolve) => response.once("drain", resolve)), closed]);
    }
    response.end();
  }

  async #dribble(
    { socket }: IncomingMessage,
    { status, headers = {}, body = "" }: FakeAnswer,
    parts: number,
    pauseMs: number,
  ): Promise<void> {
    const bytes = Buffer.from(body);
    const lines = [`HTTP/1.1 ${status} OK`, ...Object.entries(headers).map(([name, value]) => `${name}: ${value}`)];
    socket.write(`${lines.join("\r\n")}\r\nContent-Length: ${bytes.length}\r\n\r\n`);
    const size = Math.ceil(bytes.length / parts);
    for (let at = 0; at < bytes.length && !socket.destroyed; at += size) {
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
      socket.write(bytes.subarray(at, at + size));
    }
    socket.end();
  }

  #nowMs(): number {
    return Date.now() + (this.habits.clockAheadMs ?? 0);
  }

  #execute(request: FakeRequest): FakeAnswer {
    const unsigned = this.#checkSignature(request);
    if (unsigned !== null) return unsigned;
    const { method, key, query } = request;
    if (key !== "" && query.size === 0) {
      if (method === "PUT") return this.#put(request);
      if (method === "GET" || method === "HEAD") return this.#get(request);
      if (method === "DELETE") return this.#delete(key);
    }
    if (key !== "" && method === "DELETE" && query.get("x-id") === "DeleteObject") return this.#delete(key);
    if (key === "" && method === "GET" && query.get("list-type") === "2") return this.#list(query);
    if (key === "" && method === "POST" && query.has("delete")) return this.#deleteMany(request);
    if (key === "" && method === "HEAD") return { status: 200 };
    return this.#rejectUnmodelled(`${method} /${key}?${query}`);
  }

  #rejectUnmodelled(what: string): FakeAnswer {
    this.#unmodelled.push(what);
    return refusal(400, "NotModelled", what);
  }

  /** Returns an error response, or null if the signature is acceptable. */
  #checkSignature({ method, key, headers, body }: FakeRequest): FakeAnswer | null {
    if (method === "HEAD" && key === "" && headers.authorization === undefined) return refusal(403, "AccessDenied");
    if (!/^AWS4-HMAC-SHA256 Credential=\S+, SignedHeaders=\S*x-amz-date\S*, Signature=[0-9a-f]{64}$/.test(headers.authorization ?? "")) {
      return refusal(403, "SignatureDoesNotMatch");
    }
    const [, year, month, day, hour, minute, second] = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/.exec(headers["x-amz-date"] ?? "") ?? [];
    const signedMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
    if (!(Math.abs(signedMs - this.#nowMs()) < 15 * 60_000)) return refusal(403, "RequestTimeTooSkewed");
    const sha256 = createHash("sha256").update(body).digest("hex");
    if (headers["x-amz-content-sha256"] !== sha256) return refusal(400, "XAmzContentSHA256Mismatch");
    const hasChecksum = Object.keys(headers).some((name) => /^x-amz-(checksum-|sdk-checksum|trailer)/.test(name));
    if (this.habits.refusesChecksums && hasChecksum) return refusal(400, "InvalidRequest", "a header that is not supported");
    if (this.habits.requiresChecksums && !hasChecksum && (method === "PUT" || method === "POST")) {
      return refusal(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock parameters");
    }
    const checksum = headers["x-amz-checksum-sha256"];
    if (checksum !== undefined && checksum !== Buffer.from(sha256, "hex").toString("base64")) return refusal(400, "BadDigest");
    return null;
  }

  #put({ key, headers, body }: FakeRequest): FakeAnswer {
    const isConditional = headers["if-none-match"] === "*";
    if (!isConditional && !this.habits.isArchive) return this.#rejectUnmodelled(`a PUT of ${key} without a condition`);
    if (isConditional && this.habits.hasNoConditions) return refusal(501, "NotImplemented");
    if (isConditional && this.objects.has(key) && !this.habits.ignoresConditions) return refusal(412, "PreconditionFailed");
    const metadata = Object.entries(headers).filter(([name]) => name.startsWith("x-amz-meta-"));
    this.objects.set(key, {
      bytes: body,
      metadata: Object.fromEntries(this.habits.dropsMetadata ? [] : metadata),
      contentType: headers["content-type"] ?? "binary/octet-stream",
      modifiedMs: this.#nowMs(),
    });
    return { status: 200, headers: { etag: etagOf(body) } };
  }

  #get({ key, headers }: FakeRequest): FakeAnswer {
    const stored = this.objects.get(key);
    if (stored === undefined) return refusal(404, "NoSuchKey");
    const { bytes, metadata, contentType } = stored;
    const common = { etag: etagOf(bytes), "content-type": contentType, ...metadata };
    const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(headers.range ?? "") ?? [];
    if (first === undefined || last === undefined || this.habits.ignoresRanges) return { status: 200, headers: common, body: bytes };
    if (Number(first) >= bytes.length) {
      return { ...refusal(416, "InvalidRange"), headers: { "content-range": `bytes */${bytes.length}` } };
    }
    const part = bytes.subarray(Number(first), Number(last) + 1);
    const range = `bytes ${first}-${Number(first) + part.length - 1}/${bytes.length}`;
    return { status: 206, headers: { ...common, "content-range": range }, body: part };
  }

  #list(query: URLSearchParams): FakeAnswer {
    const prefix = query.get("prefix") ?? "";
    const requested = Number(query.get("max-keys") ?? 1000);
    const { cutsListsAt = 1000, listsUnordered = false } = this.habits;
    const sorted = [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
    // An arbitrary order that is stable across pages.
    const keys = listsUnordered ? sorted.sort((left, right) => (hashOf(left) < hashOf(right) ? -1 : 1)) : sorted;
    const token = query.get("continuation-token");
    const after = token ?? query.get("start-after");
    const at = after === null ? 0 : listsUnordered ? keys.indexOf(after) + 1 : keys.filter((key) => key <= after).length;
    const page = keys.slice(at, at + Math.min(requested, cutsListsAt));
    const isTruncated = at + page.length < keys.length && !(page.length === cutsListsAt && cutsListsAt < requested);
    const contents = page.map((key) => {
      const { bytes, modifiedMs } = this.objects.get(key) ?? { bytes: new Uint8Array(0), modifiedMs: 0 };
      return `<Contents><Key>${key}</Key><LastModified>${new Date(modifiedMs).toISOString()}</LastModified><Size>${bytes.length}</Size></Contents>`;
    });
    const next = isTruncated ? `<NextContinuationToken>${page.at(-1)}</NextContinuationToken>` : "";
    return xml(
      200,
      `<ListBucketResult><Name>${FAKE_BUCKET}</Name><Prefix>${prefix}</Prefix><KeyCount>${page.length}</KeyCount><MaxKeys>${requested}</MaxKeys><IsTruncated>${isTruncated}</IsTruncated>${next}${contents.join("")}</ListBucketResult>`,
    );
  }

  #delete(key: string): FakeAnswer {
    if (this.habits.locked?.has(key)) return refusal(403, "AccessDenied", "locked");
    this.objects.delete(key);
    return { status: 204 };
  }

  #deleteMany({ headers, body }: FakeRequest): FakeAnswer {
    if (this.habits.hasNoBatchDelete) return refusal(501, "NotImplemented");
    if (this.habits.wantsContentMd5 && headers["content-md5"] === undefined) return refusal(400, "MissingContentMD5");
    const keys = [...new TextDecoder().decode(body).matchAll(/<Key>([^<]*)<\/Key>/g)].map(([, key = ""]) => key);
    if (keys.length === 0 || keys.length > 1000) return refusal(400, "MalformedXML");
    const lines = keys.map((key) => {
      const { status } = this.#delete(key);
      if (status !== 204) return `<Error><Key>${key}</Key><Code>AccessDenied</Code><Message>locked</Message></Error>`;
      return this.habits.namesNoDeleted ? "" : `<Deleted><Key>${key}</Key></Deleted>`;
    });
    return xml(200, `<DeleteResult>${lines.join("")}</DeleteResult>`);
  }
}

export function refusal(status: number, code: string, message = "rejected by the fake", more = ""): FakeAnswer {
  return xml(status, `<Error><Code>${code}</Code><Message>${message}</Message>${more}</Error>`);
}

function xml(status: number, text: string): FakeAnswer {
  return { status, headers: { "content-type": "application/xml" }, body: `<?xml version="1.0" encoding="UTF-8"?>\n${text}` };
}

function etagOf(bytes: Uint8Array): string {
  return `"${createHash("md5").update(bytes).digest("hex")}"`;
}

function hashOf(text: string): string {
  return createHash("md5").update(text).digest("hex");
}
