/** The merge of streams with the outputs that have none, for `GET /` and for the catalog. */
import { describe, expect, test } from "bun:test";
import { systemClock } from "../../../../src/lib/clock.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { FOLDER_COUNT_MAX, scanCatalog } from "../../../../src/services/streams/listing/catalog.ts";
import { ListPage } from "../../../../src/services/streams/listing/list-page.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

interface Page {
  readonly names: string[];
  readonly next: unknown;
}

/** A view and some queues that have only names. */
class Names {
  readonly streams = new Set<string>();
  /** By the queue's prefix. */
  readonly outputs = new Map<string, Set<string>>();
  readonly asked: string[] = [];
  onCall = (_prefix: string): void => {};

  addQueue(prefix: string, count: number): string[] {
    const names = Array.from({ length: count }, (_, offset) => `${prefix}0-${offset}-1`);
    this.outputs.set(prefix, new Set(names));
    return names;
  }

  all(): string[] {
    return [...new Set([...this.streams, ...this.outputs.values().flatMap((names) => [...names])])].sort();
  }

  readonly #listStreams = (prefix, after, limit) =>
    [...this.streams]
      .filter((name) => name.startsWith(prefix) && name > (after ?? ""))
      .sort()
      .slice(0, limit)
      .map((name) => ({ name, streamId: 1 }));

  readonly #source = {
    listedPrefixes: () => [...this.outputs.keys()].sort(),
    list: async (prefix, after, limit) => {
      this.asked.push(prefix);
      this.onCall(prefix);
      const rest = [...this.outputs.get(prefix)].filter((name) => name > after).sort();
      const outputs = rest.slice(0, limit).map((name) => ({ name, ttlSeconds: 1, isClosed: true, tail: 1 }));
      return { outputs, next: rest.length > limit ? rest[limit - 1] : null, readCount: 1 };
    },
  };

  async list(prefix, after, limit): Promise<Page> {
    const list = (request) => {
      const found = this.#listStreams(request.prefix, request.after, request.limit + 1);
      return { items: found.slice(0, request.limit), hasMore: found.length > request.limit };
    };
    const page = new ListPage({ streams: { list }, outputs: this.#source }, { prefix, isExact: false }, after, limit);
    const names = [];
    while (!page.isEnded) names.push(...(await page.nextPart(4)).map(({ name }) => name));
    return { names, next: page.next };
  }

  async catalog(prefix, after, limit, hasFolders = false): Promise<Page> {
    const view = { listStreams: this.#listStreams, topics: { list: () => [] } };
    const request = { allowed: [{ prefix: "" }], prefix, search: "", hasFolders, after, limit };
    const { items, next } = await scanCatalog({ clock: systemClock, view, outputs: this.#source, isHidden: () => false }, request);
    return { names: items.map((item) => item.entry?.name ?? `${item.folder} ${item.count}`), next };
  }
}

describe.each(["list", "catalog"])("the %s", (kind) => {
  async function pagesOf(names: Names, prefix: string, limit: number): Promise<string[][]> {
    const pages: Page[] = [];
    do pages.push(await names[kind](prefix, pages.at(-1)?.next ?? null, limit));
    while (pages.at(-1).next !== null);
    return pages.map((page) => page.names);
  }

  test.each([1, 3, 10, 100])("has each name once in pages of %d, while outputs get streams", async (limit) => {
    const random = new SeededRandom(limit);
    for (const prefix of ["/", "/a/", "/a/output/1-0-1", "/a/output/1-0-12-1", "/a/output/1-x"]) {
      const names = new Names();
      for (const name of ["/a", "/a/output/1-", "/a/output/1-0-1x", "/a/z", "/b"]) names.streams.add(name);
      // The last queue has an output as its source.
      for (const each of ["/a/output/1-", "/a/output/12-", "/c/output/3-", "/a/output/1-0-2-1/output/4-"]) names.addQueue(each, 15);
      names.addQueue("/b/output/5-", 0);
      names.onCall = () => {
        for (const outputs of names.outputs.values()) {
          for (const name of outputs) {
            if (random.fraction() < 0.1) names.streams.add(name);
            if (names.streams.has(name) && random.fraction() < 0.5) outputs.delete(name);
          }
        }
      };
      const pages = await pagesOf(names, prefix, limit);
      expect(pages.flat()).toEqual(names.all().filter((name) => name.startsWith(prefix)));
      expect(pages.slice(0, -1).filter((page) => page.length !== limit)).toEqual([]);
    }
  });

  test("asks no queue that its page does not reach", async () => {
    const names = new Names();
    for (const name of ["/a", "/b", "/z"]) names.streams.add(name);
    names.addQueue("/c/output/1-", 5);
    names.addQueue("/d/output/2-", 5);
    await names[kind]("/", null, 2);
    await names[kind]("/z", null, 10);
    expect(names.asked).toEqual([]);
    await names[kind]("/", null, 5);
    expect(new Set(names.asked)).toEqual(new Set(["/c/output/1-"]));
  });

  test("asks a bounded number of queues for a page, and each only once", async () => {
    const names = new Names();
    for (let at = 100; at < 600; at++) names.addQueue(`/q${at}/output/1-`, 0);
    names.streams.add("/z");
    expect([await pagesOf(names, "/", 100), names.asked.length]).toEqual([[[], [], ["/z"]], 500]);
  });

  test("ends its page before a queue that fails, and fails if it has nothing else", async () => {
    const names = new Names();
    for (const name of ["/a", "/z"]) names.streams.add(name);
    names.addQueue("/c/output/1-", 1);
    names.onCall = () => {
      throw unavailable("the queue's node is down");
    };
    const first = await names[kind]("/", null, 10);
    expect(first.names).toEqual(["/a"]);
    await expect(names[kind]("/", first.next, 10)).rejects.toMatchObject({ code: "unavailable" });
  });
});

test("the catalog counts outputs in folders, and skips the rest of a large one", async () => {
  const names = new Names();
  names.addQueue("/a/output/1-", 3 * FOLDER_COUNT_MAX);
  names.addQueue("/a/output/2-", 1);
  names.addQueue("/b/output/3-", 2);
  names.streams.add("/b/dead");
  expect(await names.catalog("/", null, 10, true)).toEqual({ names: [`/a/ ${FOLDER_COUNT_MAX}`, "/b/ 3"], next: null });
  expect(names.asked).toEqual(["/a/output/1-", "/b/output/3-"]);
});
