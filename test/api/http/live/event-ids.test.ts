/** The id of an event names its stream, so that a reader never resumes at its old position in a new stream of the same name. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../../../src/client/index.ts";
import { EventReader } from "../../../support/event-stream.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

type Listener = "pico" | "durableStreams";

const TOPIC = { "pico-partitions": "2" };

let node: MemoryNode;
let nameCount = 0;

beforeAll(async () => {
  node = await MemoryNode.start();
});

afterAll(() => node[Symbol.asyncDispose]());

async function send(method: string, name: string, init: RequestInit = {}): Promise<void> {
  const response = await fetch(node.pico + name, { ...init, method });
  if (!response.ok) throw new Error(await response.text());
}

/** Appends one record for each Latin-1 character. */
async function append(name: string, text: string): Promise<void> {
  for (const character of text) await send("POST", name, { body: Buffer.from(character, "latin1"), headers: { "pico-key": "k" } });
}

async function create(text: string, headers = {}, name = `/chat/${++nameCount}`): Promise<string> {
  await send("PUT", name, { headers: { "content-type": "text/plain", ...headers } });
  await append(name, text);
  return name;
}

async function replace(name: string, text: string, headers = {}): Promise<void> {
  await send("DELETE", name);
  await create(text, headers, name);
}

/** Reads an event stream up to the tail, and returns its text and its last id. */
async function follow(url: string, lastEventId?: string): Promise<{ readonly text: string; readonly id: string }> {
  const reader = await EventReader.open(`${url}&live=sse`, lastEventId === undefined ? {} : { "last-event-id": lastEventId });
  expect(reader.response.status).toBe(200);
  let text = "";
  for (let page = await reader.nextPage(); page !== null; page = await reader.nextPage()) {
    const records: readonly { body: string }[] = page.data.startsWith("[") ? JSON.parse(page.data) : [{ body: page.data }];
    text += records.map(({ body }) => body).join("");
    if (page.control.up_to_date === true || page.control.upToDate === true) break;
  }
  await reader.close();
  return { text, id: [...reader.raw.matchAll(/^id: (.*)$/gm)].at(-1)?.[1] ?? "" };
}

function urlOf(listener: Listener, name: string, position?: string): string {
  return listener === "pico"
    ? `${node.pico}${name}?format=raw&seq=${position ?? 0}`
    : `${node.durableStreams}${name}?offset=${position ?? -1}`;
}

/** The text that each way of resuming finds. */
async function resumeInAllWays(listener: Listener, name: string, id: string): Promise<string[]> {
  const url = urlOf(listener, name, id);
  return [
    (await follow(urlOf(listener, name), id)).text,
    (await follow(url)).text,
    await (await fetch(url)).text(),
    await (await fetch(`${url}&live=long-poll`)).text(),
  ];
}

const inAllWays = (text: string) => [text, text, text, text];

describe.each(["pico", "durableStreams"] as const)("the %s listener", (listener) => {
  test("an id resumes in its own stream", async () => {
    const name = await create("ab");
    const { id } = await follow(urlOf(listener, name));
    await append(name, "cd");
    expect(await resumeInAllWays(listener, name, id)).toEqual(inAllWays("cd"));
  });

  test.each(["1", "12", "12345"])("an id of a deleted stream reads all of the new one, which holds %s", async (text) => {
    const name = await create("ab");
    const { id } = await follow(urlOf(listener, name));
    await replace(name, text);
    expect(await resumeInAllWays(listener, name, id)).toEqual(inAllWays(text));
    const resumed = await follow(urlOf(listener, name), id);
    await append(name, "z");
    expect((await follow(urlOf(listener, name), resumed.id)).text).toBe("z");
  });

  test("the read begins at the new stream's trim point, but a trim of the same stream is reported", async () => {
    const name = await create("ab");
    const { id } = await follow(urlOf(listener, name));
    const trim = () => send("POST", name, { headers: { "pico-trim-seq": "3" } });
    await append(name, "cd");
    await trim();
    expect((await fetch(urlOf(listener, name, id))).status).toBe(410);
    await replace(name, "12345");
    await trim();
    expect(await resumeInAllWays(listener, name, id)).toEqual(inAllWays("45"));
  });

  test("the end of a closed stream gets 204, and the same position of its closed replacement does not", async () => {
    const name = await create("ab");
    const close = () => send("POST", name, { headers: { "pico-closed": "true" } });
    await close();
    const { id } = await follow(urlOf(listener, name));
    expect((await fetch(`${urlOf(listener, name)}&live=sse`, { headers: { "last-event-id": id } })).status).toBe(204);
    await replace(name, "12");
    await close();
    expect((await follow(urlOf(listener, name), id)).text).toBe("12");
  });

  test.each(["2~", "~2", "2~x", "2~1~1", "-2~1", "now~1"])("the position %s is rejected", async (id) => {
    expect((await fetch(urlOf(listener, await create("abc"), id))).status).toBe(400);
  });
});

test("half a character of a deleted stream is not put before the new stream's text", async () => {
  const name = await create("a\xC3");
  const { id } = await follow(urlOf("durableStreams", name));
  await append(name, "\xA9");
  expect((await follow(urlOf("durableStreams", name), id)).text).toBe("é");
  await replace(name, "123");
  expect(await resumeInAllWays("durableStreams", name, id)).toEqual(inAllWays("123"));
});

test("a page that was read from an id is not cached, because the stream may be replaced", async () => {
  const name = await create("a");
  const { id } = await follow(urlOf("pico", name));
  await append(name, "bc");
  expect((await fetch(`${urlOf("pico", name, id)}&count=1`)).headers.get("cache-control")).toBe("no-store");
});

describe("topics", () => {
  test.each([
    ["a topic", "a topic", TOPIC, TOPIC],
    ["a topic", "a stream", TOPIC, {}],
    ["a stream", "a topic", {}, TOPIC],
  ])("a reader of %s that %s has replaced reconnects at the start", async (_old, _new, oldHeaders, newHeaders) => {
    const name = await create("ab", oldHeaders);
    const { id } = await follow(urlOf("pico", name));
    await replace(name, "123", newHeaders);
    expect((await follow(urlOf("pico", name), id)).text).toBe("123");
  });

  test("an id resumes in a stream that has gained partitions, unless that stream is a replacement", async () => {
    const name = await create("ab");
    const grow = () => send("PATCH", `/_streams${name}`, { body: '{"partitions":2}' });
    const { id } = await follow(urlOf("pico", name));
    await append(name, "c");
    await grow();
    expect(await resumeInAllWays("pico", name, id)).toEqual(inAllWays("c"));
    await replace(name, "123");
    await grow();
    expect(await resumeInAllWays("pico", name, id)).toEqual(inAllWays("123"));
    const asPosition = await fetch(`${node.pico}${name}?position=${id}`);
    expect([asPosition.status, await asPosition.text()]).toEqual([400, expect.stringContaining("belongs to another topic")]);
  });
});

describe("the TypeScript client", () => {
  const textOf = ({ records }: { readonly records: readonly { text(): string }[] }) => records.map((record) => record.text()).join("");

  test("reads, waits and follows from an id", async () => {
    const name = await create("ab");
    const stream = new PicoClient({ url: node.pico }).stream(name);
    const { id: from } = await follow(urlOf("pico", name));
    const readInAllWays = async () => {
      const pages = [await stream.read({ from }), await stream.read({ from, wait: true })];
      for await (const page of stream.follow({ from, live: "sse" })) return [...pages, page].map(textOf);
    };
    await append(name, "cd");
    expect(await readInAllWays()).toEqual(["cd", "cd", "cd"]);
    await replace(name, "123");
    expect(await readInAllWays()).toEqual(["123", "123", "123"]);
  });

  test("reads from an id of Durable Streams, and learns the stream's tag", async () => {
    const name = await create("ab");
    const { id: from } = await follow(urlOf("durableStreams", name));
    await replace(name, "123");
    const page = await new DurableStreamsClient({ url: node.durableStreams }).stream(name).read({ from });
    expect([page.text(), page.streamTag]).toEqual(["123", expect.any(String)]);
  });

  test("does not resume a stream's position in a replacement that has gained partitions", async () => {
    const name = await create("ab");
    const topic = new PicoClient({ url: node.pico }).topic(name);
    const grow = () => send("PATCH", `/_streams${name}`, { body: '{"partitions":2}' });
    const { next: from } = await topic.read();
    await append(name, "c");
    await grow();
    expect(textOf(await topic.read({ from }))).toBe("c");
    await replace(name, "123");
    await grow();
    await expect(topic.read({ from })).rejects.toThrow("belongs to another topic");
  });
});
