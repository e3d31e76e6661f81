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
      .map((name) => ({ name, streamId: 1, settings: { contentType: "text/plain" } }));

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
    const page = new ListPage({ streams: { list }, outputs: this.#source }, [{ prefix, isExact: false }], after, limit, () => true);
    const names = [];
    while (!page.isEnded) names.push(...(await page.nextPart(4)).map(({ name }) => name));
    return { names, next: page.next };
  }

  async catalog(prefix, after, limit, hasFolders = false, options = {}): Promise<Page> {
    const view = { listStreams: this.#listStreams, topics: { list: () => [] } };
    const request = { allowed: [{ prefix: "" }], prefix, search: "", hasFolders, after, limit, ...options };
    const { items, next } = await scanCatalog({ clock: systemClock, view, outputs: this.#source, isHidden: () => false }, request);
    return { names: items.map((item) => item.entry?.name ?? `${item.folder} ${item.count}${item.hasOutputs ? " and outputs" : ""}`), next };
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

test.each([
  ["orders", false],
  ["orders-1", false],
  ["mails-0", false],
  ["MAILS", true],
  ["put/c-0-1", true],
  ["c-0-2-1", true],
  ["-2-", true],
])("whether a search for %s asks a queue for its outputs is %p", async (search, isAsked) => {
  const names = new Names();
  names.addQueue("/Emails/output/c-", 3);
  names.streams.add("/orders-1");
  const page = await names.catalog("/", null, 10, false, { search });
  expect(page.names).toEqual(names.all().filter((name) => name.toLowerCase().includes(search.toLowerCase())));
  expect(names.asked.length > 0).toBe(isAsked);
});

describe("a catalog that groups outputs", () => {
  async function browse(prefix: string, options: object, limit = 10) {
    const names = new Names();
    for (const each of ["/emails/output/c-", "/emails/output/d-", "/sms/output/e-"]) names.addQueue(each, 2);
    for (const name of ["/emails", "/emails/output/c-0-7-1", "/old-emails", "/users/1"]) names.streams.add(name);
    const pages: Page[] = [];
    do pages.push(await names.catalog(prefix, pages.at(-1)?.next ?? null, limit, false, { groupsOutputs: true, ...options }));
    while (pages.at(-1).next !== null);
    return { rows: pages.flatMap((page) => page.names), asked: names.asked };
  }

  test.each([
    [{ hasFolders: true }, ["/emails", "/emails/ 1 and outputs", "/old-emails", "/sms/ 0 and outputs", "/users/1"]],
    [{}, ["/emails", "/emails/output/ 1 and outputs", "/old-emails", "/sms/output/ 0 and outputs", "/users/1"]],
    [{ search: "emails" }, ["/emails", "/emails/output/ 1 and outputs", "/old-emails"]],
    [{ search: "1" }, ["/emails/output/c-0-7-1", "/users/1"]],
    [{ allowed: [{ prefix: "/sms/" }] }, ["/sms/output/ 0 and outputs"]],
  ])("asks no queue for %j", async (options, rows) => {
    for (const limit of [1, 2, 10]) expect(await browse("/", options, limit)).toEqual({ rows, asked: [] });
  });

  test("lists them in their own folder, in a search for a reference, and for a token that covers only some", async () => {
    const name = "/sms/output/e-0-1-1";
    expect((await browse("/sms/output/", { hasFolders: true })).rows).toEqual(["/sms/output/e-0-0-1", name]);
    expect(await browse("/", { search: "e-0-1-1" })).toEqual({ rows: [name], asked: ["/sms/output/e-"] });
    expect((await browse("/", { allowed: [{ exact: name }] })).rows).toEqual([name]);
  });
});
