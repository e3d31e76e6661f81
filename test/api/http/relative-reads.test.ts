/** Reads that start at `since` or `last`, through both listeners. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { stream } from "@durable-streams/client";
import { CommittedReads } from "../../../src/services/streams/service/committed-reads.ts";
import { EventReader } from "../../support/event-stream.ts";
import { eventually } from "../../support/eventually.ts";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { bodiesOf, TestNode } from "../../support/test-node.ts";

const FIRST_MS = Date.UTC(2030, 0, 1);

let node: TestNode;
let listeners: TestListeners;

/** The time of the record at `offset`. */
function timeOf(offset: number): number {
  return FIRST_MS + offset * 1000;
}

async function append(offset: number): Promise<void> {
  node.metadata.databaseNowMs = () => timeOf(offset);
  await node.append("/s", String(offset));
}

/** Records 0 to 5 are in a data object, and 6 to 9 in the log cache. Each body is the record's offset. */
beforeEach(async () => {
  node = await new TestNode().start(1);
  listeners = listenTo(node.streams, { settings: { pageBytes: 4 } });
  await node.create("/s");
  for (let offset = 0; offset < 10; offset++) {
    await append(offset);
    if (offset === 5) await node.engine.uploadNow();
  }
});

afterEach(async () => {
  await listeners.stop();
  node.kill();
});

async function untilWaiting(): Promise<void> {
  await eventually(() => node.streams.waiterCount > 0);
}

describe.each([
  { protocol: "Pico", urlOf: (query: string) => `${listeners.pico}/s?format=raw&${query}`, next: "pico-next-seq" },
  { protocol: "Durable Streams", urlOf: (query: string) => `${listeners.durableStreams}/s?${query}`, next: "stream-next-offset" },
])("$protocol", ({ protocol, urlOf, next }) => {
  async function read(query: string): Promise<[body: string, next: number]> {
    const response = await fetch(urlOf(query));
    expect([response.status, response.headers.get("cache-control")]).toEqual([200, "no-store"]);
    return [await response.text(), Number(response.headers.get(next))];
  }

  /** Returns the bodies of the next page of an event stream. */
  async function nextBodies(events: EventReader): Promise<string | undefined> {
    const data = (await events.nextPage())?.data;
    if (!data || protocol !== "Pico") return data;
    return (JSON.parse(data) as { body: string }[]).map(({ body }) => body).join("");
  }

  test("since starts at the first record at or after the time, and the page is never cacheable", async () => {
    expect(await read(`since=${timeOf(2)}`)).toEqual(["2345", 6]);
    expect(await read(`since=${timeOf(2) + 1}`)).toEqual(["3456", 7]);
    expect(await read("since=2030-01-01T02:00:08+02:00")).toEqual(["89", 10]);
    expect(await read(`since=${timeOf(9) + 1}`)).toEqual(["", 10]);
  });

  test("last starts that many records before the tail, and the page is never cacheable", async () => {
    expect(await read("last=2")).toEqual(["89", 10]);
    expect(await read("last=7")).toEqual(["3456", 7]);
    expect(await read("last=0")).toEqual(["", 10]);
    expect(await read("last=11")).toEqual(["0123", 4]);
  });

  test("neither starts below the trim point", async () => {
    await node.streams.trim("/s", 4n);
    expect(await read("since=0")).toEqual(["4567", 8]);
    expect(await read("last=100")).toEqual(["4567", 8]);
  });

  test("a long poll responds immediately if there are records", async () => {
    expect(await read(`live=long-poll&since=${timeOf(8)}`)).toEqual(["89", 10]);
    expect(await read("live=long-poll&last=1")).toEqual(["9", 10]);
  });

  test.each(["last=0", `since=${timeOf(50)}`])("a long poll with %s waits at the tail", async (query) => {
    const polled = read(`live=long-poll&${query}`);
    await untilWaiting();
    await append(10);
    expect(await polled).toEqual(["10", 11]);
  });

  test.each(["last=5", `since=${timeOf(5)}`])("an event stream with %s replays and then follows", async (query) => {
    const events = await EventReader.open(urlOf(`live=sse&${query}`));
    expect([await nextBodies(events), await nextBodies(events)]).toEqual(["5678", "9"]);
    await append(10);
    expect(await nextBodies(events)).toBe("10");
    await events.close();
  });

  test.each(["last=9", "since=0"])("Last-Event-ID overrides %s in an event stream", async (query) => {
    const events = await EventReader.open(urlOf(`live=sse&${query}`), { "last-event-id": "8" });
    expect(await nextBodies(events)).toBe("89");
    await events.close();
  });

  const INVALID = ["since=0&last=1", "seq=0&last=1", "offset=now&last=1", "since=5m", "last=x", "live=sse&since=20300131", "Since=0"];
  test.each(INVALID)("%s is rejected", async (query) => {
    expect((await fetch(urlOf(query))).status).toBe(400);
  });
});

describe("only Pico", () => {
  test("seq excludes since and last", async () => {
    for (const name of ["since", "last"]) {
      const response = await fetch(`${listeners.pico}/s?seq=0&${name}=1`);
      expect(response.status).toBe(400);
      expect(await response.text()).toContain(`parameters seq and ${name}`);
    }
  });

  test("like seq, they override Last-Event-ID outside an event stream", async () => {
    const response = await fetch(`${listeners.pico}/s?format=raw&last=1`, { headers: { "last-event-id": "2" } });
    expect(await response.text()).toBe("9");
  });

  test("a read without a byte limit runs from the position to the tail or the count", async () => {
    expect(await (await fetch(`${listeners.pico}/s?format=raw&bytes=0&last=8`)).text()).toBe("23456789");
    expect(await (await fetch(`${listeners.pico}/s?format=raw&bytes=0&count=6&since=${timeOf(1)}`)).text()).toBe("123456");
  });
});

describe("only Durable Streams", () => {
  test("they replace the start, yield to an offset from the server, and exclude now", async () => {
    const get = (query: string) => fetch(`${listeners.durableStreams}/s?${query}`);
    expect(await (await get("offset=-1&last=2")).text()).toBe("89");
    expect(await (await get("offset=00000000000000000007&last=1")).text()).toBe("789");
    const rejected = await get("offset=now&since=0");
    expect(rejected.status).toBe(400);
    expect(await rejected.text()).toContain("parameters offset and since");
  });

  test.each([
    ["long-poll", { last: "7" }],
    ["sse", { since: String(timeOf(3)) }],
  ] as const)("the official client, which repeats its parameters, gets each record once by %s", async (live, params) => {
    const response = await stream({ url: `${listeners.durableStreams}/s`, live, params });
    let text = "";
    for await (const chunk of response.textStream()) {
      text += chunk;
      if (text === "3456789") await append(10);
      if (text.length > 7) break;
    }
    response.cancel();
    expect(text).toBe("345678910");
  });
});

test("a committed read counts from the committed tail", async () => {
  const { metadata, engine } = node.successor();
  const committed = new CommittedReads(metadata, engine);
  const read = (from: { sinceMs: number } | { lastCount: number }) => committed.read({ name: "/s", from, recordsMax: 0, bytesMax: 100 });
  expect(bodiesOf(await read({ lastCount: 2 }))).toEqual(["4", "5"]);
  expect(bodiesOf(await read({ sinceMs: timeOf(3) }))).toEqual(["3", "4", "5"]);
  expect(await read({ sinceMs: timeOf(8) })).toMatchObject({ from: 6, next: 6, isUpToDate: true });
});

test("a fork is searched together with the records that it inherits", async () => {
  await node.create("/fork", { contentType: null, fork: { sourceName: "/s", offset: 4, subOffset: 0 } });
  await node.append("/fork", "x");
  const read = async (offset: number) => (await fetch(`${listeners.durableStreams}/fork?since=${timeOf(offset)}`)).text();
  expect([await read(2), await read(5)]).toEqual(["23x", "x"]);
});
