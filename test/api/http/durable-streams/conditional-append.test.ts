import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { MemoryNode } from "../../../support/memory-node.ts";

type Headers = Record<string, string>;

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

const offset = (count: number): string => String(count).padStart(20, "0");
const expecting = (count: number): Headers => ({ "stream-expected-offset": offset(count) });
const producer = (seq: number): Headers => ({ "producer-id": "p", "producer-epoch": "0", "producer-seq": String(seq) });
const outcomeOf = ({ status, headers }: Response) => [status, headers.get("stream-next-offset")];

function send(method: string, url: string, headers: Headers, body = ""): Promise<Response> {
  return fetch(url, { method, headers: { "content-type": "text/plain", ...headers }, body });
}

async function create(headers: Headers = {}) {
  const name = `/${crypto.randomUUID()}`;
  const url = node.durableStreams + name;
  expect((await send("PUT", url, headers)).status).toBe(201);
  return {
    name,
    url,
    append: (body: string, conditions: Headers = {}, query = "") => send("POST", url + query, conditions, body),
    text: async () => (await fetch(url)).text(),
  };
}

describe("Stream-Expected-Offset", () => {
  test("lets one of several writers at the same offset append, and tells the others the tail", async () => {
    const { append, text } = await create();
    const responses = await Promise.all([..."abc"].map((body) => append(body, expecting(0))));
    expect(responses.map(outcomeOf).sort()).toEqual([204, 409, 409].map((status) => [status, offset(1)]));
    expect(await text()).toHaveLength(1);
    const ahead = await append("d", expecting(2));
    expect(outcomeOf(ahead)).toEqual([409, offset(1)]);
    expect(await ahead.text()).toContain(`the stream's next offset is ${offset(1)}, not ${offset(2)}`);
  });

  test("does not fail a producer's retry, and a rejected batch does not use up its sequence", async () => {
    const { append, text } = await create();
    expect((await append("a", { ...producer(0), ...expecting(0) })).status).toBe(200);
    await append("b");
    expect((await append("a", { ...producer(0), ...expecting(0) })).status).toBe(204);
    const stale = await append("c", { ...producer(1), ...expecting(1) });
    expect([...outcomeOf(stale), stale.headers.get("producer-expected-seq")]).toEqual([409, offset(2), "1"]);
    expect((await append("d", { ...producer(1), ...expecting(2) })).status).toBe(200);
    expect(await text()).toBe("abd");
  });

  test("also guards a close", async () => {
    const { append } = await create();
    await append("a");
    const stale = await append("", { "stream-closed": "true", ...expecting(0) });
    expect([...outcomeOf(stale), stale.headers.get("stream-closed")]).toEqual([409, offset(1), null]);
    expect((await append("", { "stream-closed": "true", ...expecting(1) })).headers.get("stream-closed")).toBe("true");
  });

  test.each(["-1", "0", "0000000000000000_0000000000000000"])("%p appends only to an empty stream", async (start) => {
    const { append } = await create();
    expect((await append("a", { "stream-expected-offset": start })).status).toBe(204);
    expect((await append("b", { "stream-expected-offset": start })).status).toBe(409);
  });

  test.each(["", "now", "1_0", "99999999999999999999"])("%p gets 400", async (value) => {
    const { append, text } = await create();
    const response = await append("a", { "stream-expected-offset": value });
    expect([response.status, await response.text(), await text()]).toEqual([400, expect.stringContaining("Stream-Expected-Offset"), ""]);
  });

  test("leaves a failed If-Match its status 412", async () => {
    const { append } = await create();
    expect((await append("a", { "if-match": '"other"', ...expecting(0) })).status).toBe(412);
  });

  test("applies to one partition of a topic, and is refused for the whole topic", async () => {
    const { append } = await create({ "stream-partitions": "2" });
    expect(await (await append("a", expecting(0))).text()).toContain("add ?partition=N");
    expect((await append("a", expecting(0), "?partition=1")).status).toBe(204);
    expect(outcomeOf(await append("b", expecting(0), "?partition=1"))).toEqual([409, offset(1)]);
    const elastic = await create({ "stream-segments": "1..2" });
    expect(await (await elastic.append("a", expecting(0))).text()).toContain("an elastic topic has no single tail");
  });

  test("and Pico-Match-Seq name each other on the wrong listener", async () => {
    const { name, append } = await create();
    expect(await (await send("POST", node.pico + name, expecting(0), "a")).text()).toContain("or use Pico-Match-Seq");
    expect(await (await append("a", { "pico-match-seq": "0" })).text()).toContain("or use Stream-Expected-Offset");
  });
});

describe.each(["Stream-Schema-Validate", "Pico-Schema-Validate"])("%s", (header) => {
  test.each(["durableStreams", "pico"] as const)("is refused on the listener %s, unless it is off", async (listener) => {
    for (const { name } of [await create(), await create({ "stream-partitions": "2" })]) {
      for (const method of ["PUT", "POST"]) {
        const response = await send(method, node[listener] + name, { [header]: "True" }, "a");
        expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("this server does not support")]);
      }
      expect((await send("POST", node[listener] + name, { [header]: "false" }, "a")).ok).toBe(true);
    }
  });
});
