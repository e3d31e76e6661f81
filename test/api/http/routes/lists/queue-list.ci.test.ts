/** The list of queues with summaries, sorted and searched, on a node that owns none of the queues. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  issue,
  ok,
  READ_WRITE,
  ROOT,
  type SecureCluster,
  settingsIn,
  startSecureCluster,
  statusOf,
} from "../../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../../support/eventually.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";

setDefaultTimeout(180_000);

let cluster: SecureCluster;

beforeAll(async () => {
  cluster = await startSecureCluster();
});
afterAll(() => cluster[Symbol.asyncDispose]());

function change(method: string, queue: string, path = "", body: object = {}, node = cluster.redirecting) {
  return ok(ROOT, `${node.pico}/_sys/queues/${encodeURIComponent(queue)}${path}`, { method, body });
}

function list(query: string, token = ROOT, node = cluster.forwarding) {
  return ok(token, `${node.pico}/_sys/queues?${query}`);
}

async function createWithJobs(queue: string, count: number, node = cluster.redirecting): Promise<void> {
  await change("PUT", queue, "", {}, node);
  for (let at = 0; at < count; at++) await change("POST", queue, "/messages", { body: "job" }, node);
}

async function endJob(queue: string, id: string): Promise<string> {
  const { ref } = await change("POST", queue, "/messages", { id, body: "job" });
  const { messages } = await change("POST", queue, "/receive");
  await change("POST", queue, "/settle", { ack: [messages[0].receipt] });
  return ref;
}

test("a sort follows a send, a receive and the end of a delay in a queue that is not on the page", async () => {
  await createWithJobs("order/a", 2);
  await createWithJobs("order/b", 1);
  const first = async (key: string) => (await list(`prefix=order/&sort=-${key}&limit=1&waitMs=10000`)).items[0];
  expect([await first("leased"), await first("ready")]).toEqual(["order/a", "order/a"]);

  await createWithJobs("order/b", 2);
  expect(await first("ready")).toBe("order/b");
  await change("POST", "order/b", "/receive", { max: 2, leaseMs: 600_000 });
  expect([await first("leased"), await first("ready")]).toEqual(["order/b", "order/a"]);

  for (let at = 0; at < 2; at++) await change("POST", "order/b", "/messages", { body: "job", delayMs: 1500 });
  await eventually("the delayed jobs count as ready", async () => (await first("ready")) === "order/b");
});

test("a sort pages through all queues, and a token with an automatic prefix gets only its own", async () => {
  const tenant = await issue(cluster.forwarding, { ...READ_WRITE, streams: [{ prefix: "/acme/" }], autoPrefixStreams: true });
  await createWithJobs("/other/most", 4);
  await createWithJobs("/acme/a", 1);
  await createWithJobs("/acme/b", 3);
  await createWithJobs("/acme/c", 0);
  const first = await list("sort=-ready&limit=2&waitMs=10000", tenant);
  expect(first).toMatchObject({
    items: ["b", "a"],
    rows: [{ summary: { queue: "b", source: "/b", ready: 3 } }, { summary: { ready: 1 } }],
    sorted: { total: 3, uncheckedCount: 0, failedCount: 0, isCut: false },
  });
  const second = await list(`sort=-ready&limit=2&waitMs=10000&cursor=${first.next}`, tenant);
  expect([second.items, second.next]).toEqual([["c"], undefined]);
  expect((await list("sort=-name", tenant)).items).toEqual(["c", "b", "a"]);

  const searched: string[] = [];
  for (let cursor = ""; cursor !== undefined; ) {
    const page = await list(`jobId=unknown&limit=2&cursor=${cursor}`, tenant);
    searched.push(...page.items);
    cursor = page.next;
  }
  expect(searched.slice(2)).toEqual(["a", "b", "c"]);
});

test("a search finds a kept job and a recorded one by id and by reference, and names a stream that the token may not view", async () => {
  await change("PUT", "find/kept", "", { deduplicationMs: 0 });
  await change("PUT", "find/recorded", "", { deduplicationMs: 0, keepFinishedMs: 0, finishedJobs: "/ends" });
  const refs = { "find/kept": await endJob("find/kept", "order-1"), "find/recorded": await endJob("find/recorded", "order-1") };
  await eventually("the ending is recorded", async () =>
    JSON.stringify(await ok(ROOT, `${cluster.forwarding.pico}/ends`)).includes("order-1"),
  );
  const search = async (id: string, token = ROOT) => {
    const { items, lookups } = await list(`prefix=find/&jobId=${id}`, token);
    return Object.fromEntries(items.map((queue: string, at: number) => [queue, lookups[at]]));
  };
  const found = (queue: keyof typeof refs) => ({ [queue]: { job: { ref: refs[queue], state: "done", outcome: "succeeded" } } });
  expect(await search("order-1")).toEqual({ ...found("find/kept"), ...found("find/recorded") });
  expect(await search(refs["find/recorded"])).toEqual(found("find/recorded"));
  expect(await search("order-2")).toEqual({ "find/kept": { hasOnlyKeptJobs: true }, "find/recorded": {} });

  const narrow = await issue(cluster.forwarding, { ...READ_WRITE, streams: [{ prefix: "/find/" }] });
  expect(await search("order-1", narrow)).toEqual({
    ...found("find/kept"),
    "find/recorded": { problem: expect.stringContaining("/ends") },
  });
});

test("a search that has a match says how many unused queues it has left out", async () => {
  for (const name of ["a", "b", "c"]) await change("PUT", `few/${name}`, "", {});
  await endJob("few/b", "order-3");
  const { items, next, unusedCount } = await list("prefix=few/&jobId=order-3&limit=1", ROOT);
  expect([items, next, unusedCount]).toEqual([["few/b"], undefined, 2]);
});

test("the list refuses an unknown order, a cursor of another order, and a search with a sort", async () => {
  for (const query of ["sort=size", "sort=dead&cursor=YQ", "jobId=a&cursor=YQ", "jobId=a&sort=dead"]) {
    expect([query, await statusOf(ROOT, `${cluster.forwarding.pico}/_sys/queues?${query}`)]).toEqual([query, 400]);
  }
});

test("a sort and a search leave the queues that they have loaded out of memory, and a second sort loads only its page", async () => {
  const directory = mkdtempSync(join(tmpdir(), "pico-lists-"));
  try {
    {
      await using earlier = await MemoryNode.start(settingsIn(directory));
      for (let at = 0; at < 10; at++) await createWithJobs(`q${at}`, 1, earlier);
    }
    await using node = await MemoryNode.start(settingsIn(directory));
    const loadedCount = async () => (await ok(ROOT, `${node.admin}/admin/memory`)).queues.count;
    const sort = (waitMs: number) => list(`sort=-leased&limit=1&waitMs=${waitMs}`, ROOT, node);
    expect((await sort(0)).sorted.uncheckedCount).toBe(9);
    expect((await sort(10_000)).sorted.uncheckedCount).toBe(0);
    await list("jobId=unknown", ROOT, node);
    expect((await sort(0)).sorted.uncheckedCount).toBe(0);
    expect(await loadedCount()).toBe(1);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
