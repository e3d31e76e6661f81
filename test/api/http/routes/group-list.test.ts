/** Which groups a token for some streams sees in `GET /_groups`. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import type { Matcher } from "../../../../src/domain/auth/matcher.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, statusOf } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(180_000);

/** The streams in which each group has offsets. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  "/acme/own": ["/acme/orders"],
  "/acme/taken": ["/other/orders"],
  "/other/own": ["/acme/orders"],
  audit: ["/acme/orders", "/other/orders"],
  billing: ["/acme/orders"],
  foreign: ["/other/orders"],
  shipping: ["/acme/orders", "/acme/returns"],
};

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  for (const stream of new Set(Object.values(GROUPS).flat())) await ok(ROOT, node.pico + stream, { method: "PUT" });
  for (const [group, streams] of Object.entries(GROUPS)) {
    const offsets = Object.fromEntries(streams.map((stream) => [stream, { position: 0 }]));
    await ok(ROOT, `${urlOf(group)}/offsets`, { method: "PUT", body: { offsets } });
  }
});
afterAll(() => node[Symbol.asyncDispose]());

function urlOf(group: string): string {
  return `${node.pico}/_groups/${encodeURIComponent(group)}`;
}

/** Follows the cursor through pages of one group. */
async function list(token: string, query = ""): Promise<string[]> {
  const groups: string[] = [];
  for (let cursor = ""; ; ) {
    const { items, next } = await ok(token, `${node.pico}/_groups?limit=1${query}${cursor}`);
    groups.push(...items);
    if (next === undefined) return groups;
    cursor = `&cursor=${next}`;
  }
}

test.each<[string, Matcher[], string[]]>([
  ["a prefix", [{ prefix: "/acme/" }], ["/acme/own", "/acme/taken", "audit", "billing", "shipping"]],
  ["exact names", [{ exact: "/acme/orders" }, { exact: "/other/own" }], ["/other/own", "audit", "billing", "shipping"]],
  ["two prefixes", [{ prefix: "/acme/" }, { prefix: "/other/" }], Object.keys(GROUPS)],
  ["other streams", [{ prefix: "/third/" }], []],
])("a token for %s lists exactly the groups that it may describe", async (_, streams, expected) => {
  const token = await issue(node, { ...READ_WRITE, streams });
  const described: string[] = [];
  for (const group of Object.keys(GROUPS)) if ((await statusOf(token, urlOf(group))) === 200) described.push(group);
  expect(described).toEqual(expected);
  expect(await list(token)).toEqual(expected);
  // A group that becomes idle between two pages changes its place in this order.
  await eventually(async () => Bun.deepEquals((await list(token, "&order=use")).sort(), expected));
  expect(await list(token, "&prefix=b")).toEqual(expected.filter((group) => group.startsWith("b")));
});

test("a group whose streams are all gone is listed only to a token that covers its name", async () => {
  await ok(ROOT, `${node.pico}/fourth/gone`, { method: "PUT" });
  const offsets = { "/fourth/gone": { position: 0 } };
  for (const group of ["left", "/fourth/left"]) await ok(ROOT, `${urlOf(group)}/offsets`, { method: "PUT", body: { offsets } });
  await ok(ROOT, `${node.pico}/fourth/gone`, { method: "DELETE" });
  const listOf = async (prefix: string) => list(await issue(node, { ...READ_WRITE, streams: [{ prefix }] }));
  expect([await listOf("/third/"), await listOf("/fourth/")]).toEqual([[], ["/fourth/left"]]);
  expect(await list(ROOT, "&prefix=left")).toEqual(["left"]);
});

test("a token with an automatic prefix lists only the groups under it", async () => {
  const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/acme/" }], autoPrefixStreams: true });
  expect([await list(token), (await list(token, "&order=use")).sort()]).toEqual(Array(2).fill(["own", "taken"]));
});
