/** An entry of a scope's streams cannot take rights away from a wider one, so a new token may not look as if it did. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { OPERATION_GROUPS, ROOT_SCOPE, type Scope, type StreamMatcher } from "../../../src/domain/auth/scope.ts";
import { formatToken } from "../../../src/domain/auth/token-format.ts";
import { MetadataLog } from "../../../src/metadata/metadata-log.ts";
import { verifierOf } from "../../../src/services/auth/verifier.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { AUTH, ok, ROOT, send, statusOf } from "./secure-cluster.ts";

const { read: READ, write: WRITE } = OPERATION_GROUPS.stream;
const ALL = [...READ, ...WRITE];

let node: MemoryNode;
let metadata: MetadataLog;
let issuedCount = 0;

beforeAll(async () => {
  using registrations = spyOn(MetadataLog.prototype, "register");
  node = await MemoryNode.start({ auth: AUTH });
  metadata = registrations.mock.contexts[0] as MetadataLog;
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns the statuses of a preview, an issue and a signing. */
async function statusesFor(streams: readonly StreamMatcher[]): Promise<number[]> {
  const body = { id: `t${++issuedCount}`, scope: { streams, audiences: ["pico"] } };
  return [
    await statusOf(ROOT, `${node.admin}/admin/token-preview`, { method: "POST", body }),
    await statusOf(ROOT, `${node.admin}/admin/tokens`, { method: "POST", body }),
    await statusOf(ROOT, `${node.pico}/_sys/sign`, { method: "POST", body: { streams } }),
  ];
}

test.each<[string, StreamMatcher, StreamMatcher]>([
  ["only views within all rights", { prefix: "/shop/", ops: ALL }, { exact: "/shop/ledger", ops: ["view"] }],
  ["only views within reading", { prefix: "/shop", ops: READ }, { prefix: "/shop/a/", ops: ["view"] }],
  ["adds reading, but omits deleting", { startsWith: "/sh", ops: WRITE }, { exact: "/shop", ops: ["read", "append"] }],
  ["names the same stream with less", { exact: "/shop", ops: ALL }, { exact: "/shop", ops: READ }],
])("refuses an entry that %s, in either order", async (_, wider, entry) => {
  expect(await statusesFor([wider, entry])).toEqual([400, 400, 400]);
  expect(await statusesFor([entry, wider])).toEqual([400, 400, 400]);
});

test.each<[string, StreamMatcher, StreamMatcher]>([
  ["adds writing to streams that are read", { prefix: "/", ops: READ }, { prefix: "/shop/", ops: WRITE }],
  ["repeats the wider rights, and adds one", { prefix: "/shop/", ops: ["append"] }, { exact: "/shop/a", ops: ["append", "view"] }],
  ["only begins like the other", { prefix: "/shop", ops: ALL }, { exact: "/shops", ops: ["view"] }],
])("accepts an entry that %s", async (_, wider, entry) => {
  expect(await statusesFor([wider, entry])).toEqual([200, 201, 200]);
});

test("the refusal names both entries and the rights that would remain, also if the lesser one has the scope's operations", async () => {
  const scope = { streams: [{ exact: "/shop/ledger" }, { prefix: "/shop/", ops: ["view", "delete"] }], ops: ["view"], audiences: ["pico"] };
  const response = await send(ROOT, `${node.admin}/admin/tokens`, { method: "POST", body: { id: "shop", scope } });
  expect(await response.json()).toEqual({
    error:
      'scope gives the stream "/shop/ledger" less than the prefix "/shop/", which covers it, so the token would still allow delete there; ' +
      "rights add up, so narrow the wider entry, or give both these operations",
  });
});

test("a preview issues nothing, and refuses an id that is taken", async () => {
  const preview = (id: string) =>
    statusOf(ROOT, `${node.admin}/admin/token-preview`, {
      method: "POST",
      body: { id, scope: { ops: ["node_read"], audiences: ["admin"] } },
    });
  expect([await preview("new"), await preview("new"), await preview("root")]).toEqual([200, 200, 409]);
});

test("a stored token with such an entry keeps its rights, and the list shows them", async () => {
  const none = { read: false, write: false };
  const streams: StreamMatcher[] = [
    { prefix: "/old/", ops: ["create"] },
    { exact: "/old/ledger", ops: ["view"] },
  ];
  const scope: Scope = { ...ROOT_SCOPE, streams, tokens: [], groups: { stream: none, tokens: none, admin: none } };
  const secret = new Uint8Array(32).fill(7);
  await metadata.propose({ type: "issue_token", token: { id: "old", verifier: verifierOf(secret), scope, issuedBy: "" } }).outcome;
  expect(await statusOf(formatToken({ id: "old", secret }), `${node.pico}/old/ledger`, { method: "PUT" })).toBe(201);
  const { tokens } = await ok(ROOT, `${node.admin}/admin/tokens`);
  expect(tokens.find(({ id }: { id: string }) => id === "old").streamRights[1]).toEqual({ exact: "/old/ledger", ops: ["create", "view"] });
});
