/** The admin API counts only its own streams for a token that is limited to some. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import type { NodeWarnings } from "../../../../src/node/admin/schemas/warnings.ts";
import { AUTH, issue, ok, ROOT, startSecureCluster, statusOf } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const TEAM: ScopeInput = {
  // These overlap, and the last begins like the streams of another team.
  streams: [{ prefix: "/crm" }, { prefix: "/crm/eu/" }, { exact: "/crm/eu/leads" }, { exact: "/crm2" }],
  ops: ["view", "list"],
  groups: { admin: { read: true } },
  audiences: ["admin"],
};

let node: MemoryNode;
let team: string;

const get = (token: string, path: string) => ok(token, `${node.admin}/admin/${path}`);

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  team = await issue(node, TEAM);
  for (const name of ["/crm", "/crm/eu/leads", "/crm2/a", "/other"]) await ok(ROOT, node.pico + name, { method: "PUT", body: "x" });
  for (const name of ["/crm/topic", "/crm2/topic"])
    await ok(ROOT, node.pico + name, { method: "PUT", headers: { "pico-partitions": "3" } });
  await ok(ROOT, `${node.pico}/_sys/queues/mail`, { method: "PUT", body: {} });
  for (const root of ["/crm", "/crm2"]) {
    const body = { type: "pull-wake", pattern: "none/*", wake_stream: "eu/leads" };
    if (root === "/crm2") await ok(ROOT, `${node.pico}/crm2/eu/leads`, { method: "PUT" });
    await ok(ROOT, `${node.pico}/_sys/subscriptions/hook?root=${root}`, { method: "PUT", body });
  }
});
afterAll(() => node[Symbol.asyncDispose]());

test("the cluster has each of its streams and topics once", async () => {
  const counts = { streamCount: 5, plainStreamCount: 2, topicCount: 1, segmentCount: 3, objectCount: 0, isLimited: true };
  expect(await get(team, "cluster")).toMatchObject(counts);
  expect(await get(ROOT, "cluster")).toMatchObject({ plainStreamCount: 6, topicCount: 2 });
});

test("a node has only its streams, unless the token manages nodes", async () => {
  const [all] = (await get(ROOT, "nodes")).nodes;
  const [own] = (await get(team, "nodes")).nodes;
  expect(own).toMatchObject({ appendRecordsPerSec: null, openStreams: null });
  expect(own.openingCount).toBeWithin(2, 6);
  const manager = await issue(node, { ...TEAM, groups: { admin: { read: true, write: true } } });
  expect((await get(manager, "nodes")).nodes[0].openingCount).toBe(all.openingCount);
  const scrub = `${node.admin}/admin/scrub`;
  expect([await statusOf(team, scrub), await statusOf(manager, scrub)]).toEqual([403, 200]);
});

test("the activity, the warnings and the memory have only its subscriptions and queues", async () => {
  expect(await get(team, "activity")).toMatchObject({ samples: [], subscriptions: { count: 1 }, streams: { count: 0 } });
  expect((await get(team, "warnings")).nodes[0].subscriptions.count).toBe(1);
  expect(await get(team, "memory")).toMatchObject({ subscriptions: 1, queues: { count: 0 }, streams: { count: 0 } });
  expect(await get(ROOT, "memory")).toMatchObject({ subscriptions: 2, queues: { count: 1 } });
});

test("the append rate has its own appends, and not those of others", async () => {
  const bytesPerSec = async (): Promise<number> => (await get(team, "activity")).coveredAppends.bytesPerSec;
  await eventually("its appends are counted", async () => {
    await ok(ROOT, `${node.pico}/other`, { method: "POST", body: "x".repeat(100_000) });
    await ok(ROOT, `${node.pico}/crm`, { method: "POST", body: "x".repeat(100) });
    return (await bytesPerSec()) >= 5;
  });
  expect(await bytesPerSec()).toBeLessThan(5000);
});

test("the catalog says if it leaves out names with the prefix", async () => {
  const pages = [await get(team, "catalog?prefix=/crm/"), await get(team, "catalog?prefix=/crm2/")];
  expect(pages.map(({ isLimited }) => isLimited)).toEqual([undefined, true]);
});

test("another node also counts only the token's subscriptions", async () => {
  await using cluster = await startSecureCluster();
  const { forwarding, redirecting } = cluster;
  const token = await issue(forwarding, TEAM);
  for (const root of ["/crm", "/crm2"]) {
    await ok(ROOT, `${forwarding.pico}${root}/wakes`, { method: "PUT" });
    const body = { type: "pull-wake", pattern: "none/*", wake_stream: "wakes" };
    await ok(ROOT, `${forwarding.pico}/_sys/subscriptions/hook?root=${root}`, { method: "PUT", body });
  }
  // Whichever node runs the subscription, one of these has to ask it.
  for (const { admin } of [forwarding, redirecting]) {
    await eventually("the token is known", async () => (await statusOf(token, `${admin}/admin/identity`)) === 200);
    const { nodes } = await ok(token, `${admin}/admin/warnings`);
    expect(nodes.reduce((sum: number, each: NodeWarnings) => sum + each.subscriptions.count, 0)).toBe(1);
  }
});

test("every node names the columns that have lost values, and a limited token gets only its own", async () => {
  await using cluster = await startSecureCluster();
  const { forwarding, redirecting } = cluster;
  const token = await issue(forwarding, TEAM);
  for (const name of ["/crm/orders", "/crm2/orders"]) {
    await ok(ROOT, `${forwarding.pico}${name}`, { method: "PUT" });
    await ok(ROOT, `${forwarding.pico}/_streams${name}`, { method: "PATCH", body: { files: "parquet", columns: "price:long" } });
    const stream = new PicoClient({ url: forwarding.pico, token: ROOT }).stream(name);
    await stream.append('{"price":19.99}');
    await stream.flushFiles();
  }
  for (const { admin } of [forwarding, redirecting]) {
    await eventually("both are listed", async () => (await ok(ROOT, `${admin}/admin/warnings`)).misfits.length === 2);
    expect((await ok(token, `${admin}/admin/warnings`)).misfits).toMatchObject([{ stream: "/crm/orders", column: "price", count: 1 }]);
    const metrics = await (await fetch(`${admin}/metrics`, { headers: { authorization: `Bearer ${ROOT}` } })).text();
    expect(metrics).toContain('pico_column_misfits{stream="/crm2/orders",column="price"} 1');
  }
});
