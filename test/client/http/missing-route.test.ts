import { afterAll, beforeAll, expect, test } from "bun:test";
import { globalSeams } from "../../../src/client/core/environment.ts";
import { type Fetch, PicoClient } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

test.each<[string, (client: PicoClient, name: string) => Promise<unknown>, unknown]>([
  ["describe", async (client, name) => (await client.topic(name).describe()).segments.length, 1],
  ["settings", async (client, name) => (await client.stream(name).settings()).partitions, 1],
  ["updateSettings", async (client, name) => (await client.stream(name).updateSettings({ retentionMs: 60_000 })).retentionMs, 60_000],
  ["consume", (client, name) => Array.fromAsync(client.group("late").consume([name], { from: "tail", live: "off" })), []],
])("%s succeeds if the stream is created just after the server reported it missing", async (call, run, expected) => {
  const name = `/created-during-${call}`;
  const fetch: Fetch = async (url, init) => {
    const response = await globalSeams.fetch(url, init);
    if (response.status === 404 && new URL(url).pathname.endsWith(name)) await new PicoClient({ url: node.pico }).stream(name).create();
    return response;
  };
  expect(await run(new PicoClient({ url: node.pico, seams: { fetch } }), name)).toEqual(expected);
});
