import { afterEach, describe, expect, test } from "bun:test";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { TestNode } from "../../support/test-node.ts";

let listeners: TestListeners | null = null;

afterEach(async () => {
  await listeners?.stop();
  listeners = null;
});

/** A cached response. */
interface CachedResponse {
  readonly headers: Headers;
  readonly status: number;
  readonly body: string;
  readonly atMs: number;
}

/**
 * The most aggressive shared cache that RFC 9111 allows. It stores everything cacheable, serves fresh and permitted stale (RFC
 * 5861) responses without contacting the server, and revalidates the rest with their ETag.
 */
class SharedCache {
  readonly #entries = new Map<string, CachedResponse>();
  nowMs = 0;
  /** The number of responses served from the cache, with or without revalidation. */
  reused = 0;

  async get(url: string): Promise<CachedResponse> {
    const cached = this.#entries.get(url);
    if (cached !== undefined && this.#mayServe(cached)) {
      this.reused += 1;
      return cached;
    }
    const etag = cached?.headers.get("etag") ?? null;
    const response = await fetch(url, etag === null ? {} : { headers: { "if-none-match": etag } });
    if (response.status === 304 && cached !== undefined) {
      this.reused += 1;
      const again = { ...cached, atMs: this.nowMs };
      this.#entries.set(url, again);
      return again;
    }
    const received = { headers: response.headers, status: response.status, body: await response.text(), atMs: this.nowMs };
    const control = response.headers.get("cache-control") ?? "";
    if (response.status === 200 && !/no-store|private/.test(control)) this.#entries.set(url, received);
    return received;
  }

  #mayServe({ headers, atMs }: CachedResponse): boolean {
    const control = headers.get("cache-control") ?? "";
    if (/no-cache/.test(control)) return false;
    const seconds = (directive: string) => Number(new RegExp(`${directive}=(\\d+)`).exec(control)?.[1] ?? 0);
    const ageMs = this.nowMs - atMs;
    return ageMs < (seconds("max-age") + seconds("stale-while-revalidate")) * 1000;
  }
}

const PROTOCOLS = [
  ["pico", (url: string, at: string) => `${url}/a?bytes=1&format=raw&seq=${at}`, "pico-next-seq", "pico-up-to-date"],
  ["durableStreams", (url: string, at: string) => `${url}/a?offset=${at}`, "stream-next-offset", "stream-up-to-date"],
] as const;

describe.each(PROTOCOLS)("a shared cache in front of %s", (kind, urlOf, nextHeader, upToDateHeader) => {
  /** Reads from the start to the tail through the cache, following the next-position headers. */
  async function readThrough(cache: SharedCache): Promise<string[]> {
    const bodies: string[] = [];
    let at = "0";
    for (let requests = 0; requests < 20; requests++) {
      const response = await cache.get(urlOf(listeners?.[kind] ?? "", at));
      if (response.status !== 200) return [...bodies, String(response.status)];
      bodies.push(response.body);
      at = response.headers.get(nextHeader) ?? "";
      if (response.headers.get(upToDateHeader) === "true") return bodies;
    }
    throw new Error("the reader did not reach the tail");
  }

  async function serve(): Promise<TestNode> {
    const node = await new TestNode().start(1);
    listeners = listenTo(node.streams, { settings: { pageBytes: 1 } });
    return node;
  }

  async function fill(node: TestNode, ...bodies: string[]): Promise<void> {
    await node.create("/a");
    for (const body of bodies) await node.append("/a", body);
  }

  test("pages below the tail are cached, and reused after revalidation", async () => {
    const node = await serve();
    const cache = new SharedCache();
    await fill(node, "one", "two", "three");
    expect(await readThrough(cache)).toEqual(["one", "two", "three"]);
    expect(cache.reused).toBe(0);
    expect(await readThrough(cache)).toEqual(["one", "two", "three"]);
    expect(cache.reused).toBe(2);
  });

  test("cached pages are not served after the stream is deleted or recreated", async () => {
    const node = await serve();
    const cache = new SharedCache();
    await fill(node, "old one", "old two", "old three");
    await readThrough(cache);
    await node.streams.delete("/a");
    expect(await readThrough(cache)).toEqual(["404"]);
    await fill(node, "new one", "new two");
    expect(await readThrough(cache)).toEqual(["new one", "new two"]);
    cache.nowMs += 30_000;
    await node.append("/a", "new three");
    expect(await readThrough(cache)).toEqual(["new one", "new two", "new three"]);
  });

  test("a trimmed record is not served from the cache", async () => {
    const node = await serve();
    const cache = new SharedCache();
    await fill(node, "one", "two", "three");
    await readThrough(cache);
    await node.streams.trim("/a", 1n);
    expect(await readThrough(cache)).toEqual(["410"]);
  });
});
