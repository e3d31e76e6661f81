/** Whatever deletes or repeats data refuses an argument that it does not know. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { ok, send } from "../../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

let node: MemoryNode;
let client: PicoClient;
const queue = () => client.queue("jobs");

beforeAll(async () => {
  node = await MemoryNode.start();
  client = new PicoClient({ url: node.pico });
  await queue().create({ trim: false });
  await Promise.all([queue().send(1), queue().send(2)]);
  const [{ receipt }] = await queue().receive({ waitMs: 30_000 });
  await queue().settle({ reject: [{ receipt }] });
  await client.group("g").commit({ "/jobs": 1 });
});
afterAll(() => node[Symbol.asyncDispose]());

async function expectNoChange() {
  expect(await queue().describe()).toMatchObject({ ready: 1, dead: 1 });
  expect(await client.group("g").offsets()).toMatchObject({ "/jobs": { position: 1 } });
}

test.each([
  ["POST", "/_sys/queues/jobs/purge?dead=true", "", "takes readers in the query and dead in a JSON body"],
  ["POST", "/_sys/queues/jobs/purge", { id: "a" }, "id"],
  ["POST", "/_sys/queues/jobs/redrive?limit=1", "", "limit"],
  ["POST", "/_sys/queues/jobs/redrive", { limit: 1 }, "limit"],
  ["POST", "/_sys/queues/jobs/receive?peek=true", "", "peek"],
  ["DELETE", "/_sys/queues/jobs?keepsource=true", "", "takes keepSource in the query"],
  ["DELETE", "/_sys/queues/jobs", { keepSource: true }, "takes keepSource in the query"],
  ["DELETE", "/_groups/g?stream=/other", "", "stream"],
  ["PUT", "/_groups/g/offsets", { offsets: { "/jobs": { position: 0 } }, dryRun: true }, "dryRun"],
  ["PATCH", "/_streams/jobs?dryRun", { retentionMs: 1 }, "dryRun"],
  ["DELETE", "/_sys/subscriptions/s?stream=a", "", "stream"],
])("%s %s with %j is refused", async (method, path, body, hint) => {
  const response = await send(null, node.pico + path, { method, body });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(hint)]);
  await expectNoChange();
});

test("the client refuses options that it would have dropped", async () => {
  const calls = [
    () => queue().purge({ deadLetters: true }),
    () => queue().purge({ id: "a" }),
    () => queue().discardResults(),
    () => queue().discardResults({ before: "7d" }),
    () => queue().discardResults({ before: new Date(Number.NaN) }),
    () => queue().discardResults({ before: 0, dead: true }),
    () => queue().purge("dead"),
    () => queue().purge([]),
    () => queue().redrive({ limit: 1 }),
    () => queue().receive({ peek: true }),
    () => queue().delete("a"),
    () => client.stream("/jobs").delete({ before: 1 }),
    () => client.stream("/jobs").trim(2, { dryRun: true }),
    () => client.topic("/jobs").delete({ partition: 1 }),
    () => client.group("g").reset({ to: "oldest", name: "/other" }),
    () => client.group("g").delete({ names: ["/other"] }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining("option") });
  await expectNoChange();
});

test("an empty object counts as no body, and a stream's own path ignores parameters", async () => {
  await client.queue("other").create();
  expect(await ok(null, `${node.pico}/_sys/queues/other/redrive`, { method: "POST", body: {} })).toEqual({ redriven: 0 });
  expect((await send(null, `${node.pico}/other?trace=1`, { method: "DELETE" })).status).toBe(204);
});

test("the admin API refuses a parameter of a DELETE", async () => {
  await expect(ok(null, `${node.admin}/admin/nodes/7?dryRun=true`, { method: "DELETE" })).rejects.toThrow(/400 .*dryRun/);
});
