/** `/_sys/erase/{name}` on a real node. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { ERASED_KEYS_MAX } from "../../../../src/wire/erasure.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { noted } from "../../../support/noted-log.ts";

const { log, lines } = noted();
let node: MemoryNode;
let client: PicoClient;
beforeAll(async () => {
  const verbose = { ...log, trace: log.info, debug: log.info, child: () => verbose };
  node = await MemoryNode.start({}, verbose);
  client = new PicoClient({ url: node.pico });
  await client.stream("/untouched").create();
});
afterAll(() => node[Symbol.asyncDispose]());

function post(name: string, body: unknown): Promise<Response> {
  return fetch(`${node.pico}/_sys/erase${name}`, { method: "POST", body: JSON.stringify(body) });
}

test("text and binary keys are erased together, and the log has only their number", async () => {
  const stream = client.stream("/signups");
  await stream.create();
  await stream.append(["ann@example.com", "kept", Uint8Array.of(0xff, 0xfe, 0xfd)].map((key) => ({ key, body: "x" })));
  const response = await post("/signups", { keys: ["ann@example.com", "ann@example.com"], keys_b64: ["//79"] });
  const status = await response.json();
  expect(status).toMatchObject({ milestone: "started", keyCount: 2 });
  await eventually(async () => (await stream.erasureStatus())?.milestone === "unreadable");
  expect((await stream.read()).records.map(({ seq }) => seq)).toEqual([1]);

  const audited = lines.filter(({ text }) => text === "info: audit").map(({ fields }) => fields);
  expect(audited).toMatchObject([{ act: "erase", name: "/signups", detail: `2 keys, erasure ${status.id}` }]);
  await post("/signups", { keys: "ann@example.com" });
  await post("/signups?key=ann@example.com", { keys: ["ann@example.com"] });
  expect(JSON.stringify(lines)).not.toMatch(/ann(@|%40)example|\/\/79/);
});

test("a second request joins the running erasure, and can be followed by itself", async () => {
  await client.topic("/orders").create({ partitions: 2 });
  await client.topic("/orders").append({ key: "c2", body: "x" });
  const { id } = await client.topic("/orders").erase("c2", { until: "started" });
  const response = await post("/orders", { keys: ["c9"] });
  expect(await response.json()).toMatchObject({ id, requestId: 2, keyCount: 1 });
  const show = (query: string) => fetch(`${node.pico}/_sys/erase/orders${query}`);
  expect(await (await show("?request=2")).json()).toMatchObject({ id, requestId: 2, keyCount: 1 });
  expect(await (await show("")).json()).toMatchObject({ id, keyCount: 2 });
  expect([(await show("?request=3")).status, (await show("?request=x")).status]).toEqual([404, 400]);
});

test("the erasures of two streams have different history tags", async () => {
  const tags = new Set<string>();
  for (const name of ["/first", "/second"]) {
    await client.stream(name).create();
    tags.add((await client.stream(name).erase("c2", { until: "started" })).historyTag);
  }
  expect(tags.size).toBe(2);
});

test("a request holds the most keys, each as long as an email address can be", async () => {
  await client.stream("/many").create();
  const keys = Array.from({ length: ERASED_KEYS_MAX }, (_, index) => String(index).padEnd(254, "x"));
  expect(await client.stream("/many").erase(keys, { until: "started" })).toMatchObject({ keyCount: ERASED_KEYS_MAX });
});

test.each<[string, unknown]>([
  ["there is no key", {}],
  ["there is no key", { keys: [], keys_b64: [] }],
  ["keys[1] is empty", { keys: ["c2", ""] }],
  ["keys_b64[0] is empty", { keys_b64: [""] }],
  ["keys[0] has an unpaired surrogate", { keys: ["\ud800"] }],
  ["item 1 of keys_b64 is not base64", { keys_b64: ["YQ==", "c2"] }],
  ["keys must be a list", { keys: "c2" }],
  ["must be a string", { keys: [7] }],
  ["unknown member", { keys: ["c2"], dryRun: true }],
  ["there are 10001 keys", { keys: Array.from({ length: ERASED_KEYS_MAX }, (_, index) => `c${index}`), keys_b64: ["YQ=="] }],
])("a bad body starts nothing: %s", async (message, body) => {
  const response = await post("/untouched", body);
  expect([response.status, (await response.json()).message]).toEqual([400, expect.stringContaining(message)]);
  expect(await client.stream("/untouched").erasureStatus()).toBeNull();
});

test("a missing stream is not found", async () => {
  await expect(client.stream("/missing").erase("c2")).rejects.toMatchObject({ code: "not_found" });
  await expect(client.stream("/missing").erasureStatus()).rejects.toMatchObject({ code: "not_found" });
});
