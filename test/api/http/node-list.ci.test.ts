/** How nodes name each other to clients. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseNodeList, parseNodeStatus } from "../../../src/wire/node-list.ts";
import { issue, ok, ROOT, send, settingsIn } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const ASKS = { "pico-nodes": "none" };
const directory = mkdtempSync(join(tmpdir(), "pico-node-list-"));
let first: MemoryNode;
let second: MemoryNode;
let forwarding: MemoryNode;

beforeAll(async () => {
  first = await MemoryNode.start({ ...settingsIn(directory, 1), slots: 0 });
  forwarding = await MemoryNode.start({ ...settingsIn(directory, 3), slots: 0, routing: "proxy", failoverTimeoutMs: 60_000 });
  second = await MemoryNode.start({ ...settingsIn(directory, 2), slots: 0 });
  await ok(ROOT, `${second.pico}/orders`, { method: "PUT" });
  // The first node has then read everything up to the stream's creation.
  await ok(ROOT, `${first.pico}/first`, { method: "PUT" });
}, 60_000);

afterAll(async () => {
  await Promise.all([first, second, forwarding].map((node) => node[Symbol.asyncDispose]()));
  rmSync(directory, { recursive: true, force: true });
}, 60_000);

async function listAt(url: string, headers: Record<string, string> = ASKS, token: string | null = ROOT) {
  const response = await send(token, url, { method: "HEAD", headers, redirect: "manual" });
  return parseNodeList(response.headers.get("pico-nodes"));
}

test("a node lists the addresses of the same listener, beginning with its own, also in a redirect", async () => {
  expect(await listAt(`${second.pico}/orders`)).toMatchObject({
    urls: [second.pico, forwarding.pico, first.pico],
    failoverTimeoutMs: 60_000,
  });
  expect((await listAt(`${first.durableStreams}/orders`))?.urls).toEqual([first, second, forwarding].map((node) => node.durableStreams));
});

test("the list is sent only to a client that asks for it, and has another version", async () => {
  const version = (await listAt(`${second.pico}/orders`))?.version ?? "";
  expect(await listAt(`${first.pico}/orders`, { "pico-nodes": version })).toBeNull();
  expect(await listAt(`${first.pico}/orders`, {})).toBeNull();
  expect((await listAt(`${first.pico}/orders`, { "pico-nodes": "00000000" }))?.version).toBe(version);
});

test("a long poll of a client without a list is redirected to itself, with the list", async () => {
  for (const [url, query] of [
    [second.pico, "?seq=0&live=long-poll"],
    [second.durableStreams, "?offset=now&live=long-poll"],
  ]) {
    const { status, headers } = await send(ROOT, `${url}/orders${query}`, { headers: ASKS, redirect: "manual" });
    expect([status, headers.get("location"), headers.get("cache-control")]).toEqual([307, query, "no-store"]);
    expect(parseNodeList(headers.get("pico-nodes"))?.urls).toHaveLength(3);
  }
  expect((await send(ROOT, `${second.pico}/orders`, { headers: ASKS, redirect: "manual" })).status).toBe(200);
});

test("any token gets the list, but a request without one does not", async () => {
  const token = await issue(second, { groups: { stream: { read: true } }, audiences: ["pico"] });
  expect((await listAt(`${second.pico}/_sys/identity`, ASKS, token))?.urls).toHaveLength(3);
  expect(await listAt(`${second.pico}/orders`, ASKS, null)).toBeNull();
  expect(await listAt(`${second.pico}/_sys/ready`, ASKS, null)).toBeNull();
});

test("a web page gets the list without asking, and may read it", async () => {
  const { headers } = await send(ROOT, `${second.pico}/orders`, { method: "HEAD", headers: { origin: "http://localhost:3000" } });
  expect(parseNodeList(headers.get("pico-nodes"))?.urls).toHaveLength(3);
  expect(headers.get("access-control-expose-headers")).toMatch(/^Pico-Start-Seq, .*, pico-nodes$/);
});

test("a forwarding node names no nodes, not even through the owner, and empties an old list", async () => {
  expect(await listAt(`${forwarding.pico}/orders`)).toBeNull();
  expect((await listAt(`${forwarding.pico}/orders`, { "pico-nodes": "00000000" }))?.urls).toEqual([]);
});

test("a single node names itself only to replace an old list", async () => {
  await using single = await MemoryNode.start();
  expect(await listAt(`${single.pico}/`)).toBeNull();
  expect((await listAt(`${single.pico}/`, { "pico-nodes": "00000000" }))?.urls).toEqual([single.pico]);
});

test("a probe without a token shows the cluster, and a request for another cluster is rejected before its token is checked", async () => {
  const { cluster = "", version = "" } = (await listAt(`${second.pico}/orders`)) ?? {};
  const statusAt = async ({ pico }: MemoryNode) => parseNodeStatus((await fetch(`${pico}/_sys/ready`)).headers.get("pico-cluster"));
  expect(await statusAt(first)).toMatchObject({ cluster, version });
  await using other = await MemoryNode.start();
  expect((await statusAt(other))?.cluster).not.toBe(cluster);

  const misdirected = { method: "PUT", headers: { ...ASKS, "pico-cluster": "0000000000000000" } };
  for (const url of [first.pico, first.durableStreams, other.pico]) {
    const { status, headers } = await send("a token of that cluster", `${url}/new`, misdirected);
    expect([status, headers.get("pico-subcode"), headers.get("pico-nodes")]).toEqual([503, "wrong_cluster", null]);
  }
  const served = await send(ROOT, `${first.pico}/new`, { method: "PUT", headers: { "pico-cluster": cluster } });
  expect([served.status, served.headers.get("pico-cluster")]).toEqual([201, cluster]);
});
