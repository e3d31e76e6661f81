/**
 * A stand-in for a cloud bucket: an in-memory S3 server on loopback, in a process of its own, that answers as slowly as one and counts
 * requests and bytes. It checks no signatures.
 *
 * Half of the requests take their base time, nearly half up to 1.5 times that, and one in fifty 4 times that. The transfer comes on top.
 */
import { BarePut } from "../lib/bare-put.ts";

export const PUT_MS = 30;
export const GET_MS = 20;
export const MIB_PER_SECOND = 80;
const LIST_KEYS_MAX = 1000;
const KEYS = { accessKeyId: "bench", secretAccessKey: "bench" };

/** Totals since the start. `puts` includes `walPuts`, and the lists and deletes, which cost as much as a PUT or less. */
export interface BucketCounts {
  puts: number;
  walPuts: number;
  gets: number;
  writtenBytes: number;
  readBytes: number;
}

export class CloudBucket implements AsyncDisposable {
  /** The environment variables that a node needs to use this bucket. */
  static readonly environment = {
    AWS_ACCESS_KEY_ID: KEYS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: KEYS.secretAccessKey,
    AWS_EC2_METADATA_DISABLED: "true",
  };

  private constructor(
    private readonly child: Bun.Subprocess,
    private readonly endpoint: string,
  ) {}

  /** `mibPerSecond` is the rate of each request. With "instant", no request is delayed at all. */
  static async start(mibPerSecond: number | "instant" = MIB_PER_SECOND): Promise<CloudBucket> {
    const child = Bun.spawn([process.execPath, import.meta.path, String(mibPerSecond)], {
      stdin: "ignore",
      stdout: "pipe",
      stderr: "inherit",
    });
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) return new CloudBucket(child, text.trim());
    throw new Error("the bucket did not start");
  }

  get uri(): string {
    return `s3://bench?endpoint=${this.endpoint}&region=us-east-1`;
  }

  async counts(): Promise<BucketCounts> {
    return (await (await fetch(`${this.endpoint}/`)).json()) as BucketCounts;
  }

  /** Returns the size of all objects, by the part of their keys that follows the cluster's id, such as `wal`. */
  async storedBytes(): Promise<Record<string, number>> {
    return (await (await fetch(`${this.endpoint}/stored`)).json()) as Record<string, number>;
  }

  /** Returns the latencies of small PUTs that are sent one after another. */
  async measurePuts(count: number): Promise<number[]> {
    const client = new BarePut(`${this.endpoint}/bench`, KEYS);
    const latenciesMs: number[] = [];
    while (latenciesMs.length < count) latenciesMs.push(await client.put(crypto.randomUUID(), new Uint8Array(1024)));
    return latenciesMs;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.kill("SIGKILL");
    await this.child.exited;
  }
}

interface StoredObject {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly headers: Readonly<Record<string, string>>;
  readonly createdAt: string;
}

class BucketServer {
  readonly #objects = new Map<string, StoredObject>();
  readonly #counts: BucketCounts = { puts: 0, walPuts: 0, gets: 0, writtenBytes: 0, readBytes: 0 };

  async serve(request: Request): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname === "/") return Response.json(this.#counts);
    if (pathname === "/stored") return Response.json(this.#storedBytes());
    const key = decodeURIComponent(pathname.slice("/bench/".length));
    if (searchParams.has("list-type")) return this.#list(searchParams);
    if (searchParams.has("delete"))
      return this.#delete(Array.from((await request.text()).matchAll(/<Key>([^<]*)/g), ([, name = ""]) => name));
    if (key === "") return new Response(null);
    if (request.method === "PUT") return this.#put(key, request);
    if (request.method === "DELETE") return this.#delete([key]);
    return this.#get(key, request);
  }

  #storedBytes(): Record<string, number> {
    const byKind: Record<string, number> = {};
    for (const [key, { bytes }] of this.#objects) {
      const kind = key.split("/")[1] ?? key;
      byKind[kind] = (byKind[kind] ?? 0) + bytes.length;
    }
    return byKind;
  }

  async #put(key: string, request: Request): Promise<Response> {
    const bytes = await request.bytes();
    this.#counts.puts += 1;
    if (key.includes("/wal/")) this.#counts.walPuts += 1;
    this.#counts.writtenBytes += bytes.length;
    await delay(PUT_MS, bytes.length);
    if (this.#objects.has(key) && request.headers.has("if-none-match")) return xml("<Error><Code>PreconditionFailed</Code></Error>", 412);
    const metadata = [...request.headers].filter(([name]) => name.startsWith("x-amz-meta-"));
    const headers = { etag: `"${crypto.randomUUID()}"`, ...Object.fromEntries(metadata) };
    this.#objects.set(key, { bytes, headers, createdAt: new Date().toISOString() });
    return new Response(null, { headers });
  }

  async #get(key: string, request: Request): Promise<Response> {
    const object = this.#objects.get(key);
    const [, first, last] = /^bytes=(\d+)-(\d*)$/.exec(request.headers.get("range") ?? "") ?? [];
    const part = first === undefined ? object?.bytes : object?.bytes.subarray(Number(first), last ? Number(last) + 1 : undefined);
    const sentBytes = request.method === "GET" ? (part?.length ?? 0) : 0;
    this.#counts.gets += 1;
    this.#counts.readBytes += sentBytes;
    await delay(GET_MS, sentBytes);
    if (object === undefined || part === undefined) return xml("<Error><Code>NoSuchKey</Code></Error>", 404);
    if (first === undefined) return new Response(part, { headers: object.headers });
    if (part.length === 0) return xml("<Error><Code>InvalidRange</Code></Error>", 416);
    const range = `bytes ${first}-${Number(first) + part.length - 1}/${object.bytes.length}`;
    return new Response(part, { status: 206, headers: { ...object.headers, "content-range": range } });
  }

  async #list(query: URLSearchParams): Promise<Response> {
    this.#counts.puts += 1;
    await delay(GET_MS);
    const prefix = query.get("prefix") ?? "";
    const after = query.get("continuation-token") ?? query.get("start-after") ?? "";
    const matches = [...this.#objects]
      .filter(([key]) => key.startsWith(prefix) && key > after)
      .sort(([left], [right]) => (left < right ? -1 : 1));
    const page = matches.slice(0, Number(query.get("max-keys") ?? LIST_KEYS_MAX));
    const isTruncated = page.length < matches.length;
    const fields = [
      `<IsTruncated>${isTruncated}</IsTruncated>`,
      isTruncated ? `<NextContinuationToken>${page.at(-1)?.[0]}</NextContinuationToken>` : "",
      ...page.map(
        ([key, { bytes, createdAt }]) =>
          `<Contents><Key>${key}</Key><Size>${bytes.length}</Size><LastModified>${createdAt}</LastModified></Contents>`,
      ),
    ];
    return xml(`<ListBucketResult>${fields.join("")}</ListBucketResult>`);
  }

  async #delete(keys: readonly string[]): Promise<Response> {
    this.#counts.puts += 1;
    await delay(PUT_MS);
    for (const key of keys) this.#objects.delete(key);
    return xml(`<DeleteResult>${keys.map((key) => `<Deleted><Key>${key}</Key></Deleted>`).join("")}</DeleteResult>`);
  }
}

function delay(baseMs: number, bytes = 0): Promise<void> {
  if (process.argv[2] === "instant") return Promise.resolve();
  const draw = Math.random();
  const factor = draw < 0.5 ? 1 : draw < 0.98 ? 0.5 + draw : 4;
  return Bun.sleep(baseMs * factor + (1000 * bytes) / (Number(process.argv[2] ?? MIB_PER_SECOND) * 2 ** 20));
}

function xml(body: string, status = 200): Response {
  return new Response(body, { status, headers: { "content-type": "application/xml" } });
}

if (import.meta.main) {
  const bucket = new BucketServer();
  const options = { hostname: "127.0.0.1", port: 0, maxRequestBodySize: 2 ** 30, idleTimeout: 120 };
  console.log(Bun.serve({ ...options, fetch: (request) => bucket.serve(request) }).url.origin);
}
