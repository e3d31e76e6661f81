/** A prefix covers whole segments, in every kind of token and in lists. Tokens of 0.10.0 keep a prefix that ends in punctuation. */

import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { ROOT_SCOPE, type Scope, type StreamMatcher } from "../../../src/domain/auth/scope.ts";
import { decodeScope, encodeScope } from "../../../src/domain/auth/scope-format.ts";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { MetadataLog } from "../../../src/metadata/metadata-log.ts";
import { fillScope, findScopeProblem } from "../../../src/services/auth/oidc/user-scope.ts";
import { decodeRights } from "../../../src/services/auth/signed-token.ts";
import { verifierOf } from "../../../src/services/auth/verifier.ts";
import { nameProblem } from "../../../src/services/outbox/row-rules.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, sign, statusOf } from "./secure-cluster.ts";

const NAMES = ["/users/1", "/users/1-b", "/users/1/a", "/users/1/b", "/users/12", "/users/x-", "/users/x-/a", "/users/x-y"];

let node: MemoryNode;
let metadata: MetadataLog;
beforeAll(async () => {
  using registrations = spyOn(MetadataLog.prototype, "register");
  node = await MemoryNode.start({ auth: AUTH });
  metadata = registrations.mock.contexts[0] as MetadataLog;
  for (const name of NAMES) await ok(ROOT, node.pico + name, { method: "PUT" });
});
afterAll(() => node[Symbol.asyncDispose]());

async function readableWith(token: string): Promise<string[]> {
  const statuses = await Promise.all(NAMES.map((name) => statusOf(token, node.pico + name)));
  return NAMES.filter((_, at) => statuses[at] !== 403);
}

const jsonOfRelease = (prefix: string): string => JSON.stringify({ ...ROOT_SCOPE, streams: [{ prefix }] });

/** Stores a token with the bytes that 0.10.0 has written. */
async function storeAsRelease(id: string, prefix: string): Promise<string> {
  const token = generateToken(id, systemRandom);
  const scope = decodeScope(jsonOfRelease(prefix));
  expect(encodeScope(scope)).toBe(jsonOfRelease(prefix));
  await metadata.propose({ type: "issue_token", token: { id, verifier: verifierOf(token.secret), scope, issuedBy: "" } }).outcome;
  return formatToken(token);
}

test.each<[StreamMatcher, string[]]>([
  [{ prefix: "/users/1" }, ["/users/1", "/users/1/a", "/users/1/b"]],
  [{ prefix: "/users/1/" }, ["/users/1/a", "/users/1/b"]],
  [{ prefix: "/users/x-" }, ["/users/x-", "/users/x-/a"]],
  [{ startsWith: "/users/x-" }, ["/users/x-", "/users/x-/a", "/users/x-y"]],
  [{ startsWith: "/users/1" }, ["/users/1", "/users/1-b", "/users/1/a", "/users/1/b", "/users/12"]],
])("a token that is issued or signed for %j reads and lists only %j", async (matcher, names) => {
  const issued = await issue(node, { ...READ_WRITE, streams: [matcher], audiences: ["pico", "admin"] });
  const signed = await sign(node, ROOT, { streams: [matcher], ops: ["view", "list"] });
  for (const token of [issued, signed]) {
    expect(await readableWith(token)).toEqual(names);
    for (const limit of [1, 2, 100]) {
      const listed: string[] = [];
      for (let cursor = ""; cursor !== undefined; ) {
        const page = await ok(token, `${node.pico}/?prefix=${Object.values(matcher)[0]}&limit=${limit}&cursor=${cursor}`);
        listed.push(...page.items.map(({ name }: { name: string }) => name));
        cursor = page.next;
      }
      expect(listed).toEqual(names);
    }
  }
  const { items } = await ok(issued, `${node.admin}/admin/catalog`);
  expect(items.map(({ name }: { name: string }) => name)).toEqual(names);
});

test("a prefix cannot sign or issue its neighbour, or the same text as plain text", async () => {
  const scope = { ...ROOT_SCOPE, streams: [{ prefix: "/users/1" }] };
  const token = await issue(node, scope);
  for (const matcher of [{ exact: "/users/12" }, { prefix: "/users/12" }, { startsWith: "/users/1" }]) {
    const streams = [matcher];
    expect(await statusOf(token, `${node.pico}/_sys/sign`, { method: "POST", body: { streams } })).toBe(403);
    expect(await statusOf(token, `${node.admin}/admin/tokens`, { method: "POST", body: { id: "x", scope: { ...scope, streams } } })).toBe(
      403,
    );
  }
  expect(await readableWith(await sign(node, token, { streams: scope.streams }))).toEqual(["/users/1", "/users/1/a", "/users/1/b"]);
});

test("an automatic prefix resolves a relative name, and refuses a neighbour", async () => {
  const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/users/1" }], autoPrefixStreams: true });
  const statuses = await Promise.all(["/a", "/users/1/a", "/users/12"].map((name) => statusOf(token, node.pico + name)));
  expect(statuses).toEqual([200, 200, 403]);
});

test("a role's prefix that ends with the user covers whole segments, whatever the user's id ends with", () => {
  const role: Scope = { ...ROOT_SCOPE, streams: [{ prefix: "/users/{sub}" }] };
  expect(findScopeProblem("oidc/a", role)).toBeNull();
  expect(fillScope(decodeScope(encodeScope(role)), "x-", 1).streams).toEqual([{ prefix: "/users/x-" }]);
});

test("--outbox-allow covers whole segments, unless it ends with a star", () => {
  const allowedBy = (prefix: string) => NAMES.filter((name) => nameProblem(name, [prefix]) === null);
  expect(allowedBy("/users/1")).toEqual(["/users/1", "/users/1/a", "/users/1/b"]);
  expect(allowedBy("/users/x-")).toEqual(["/users/x-", "/users/x-/a"]);
  expect(allowedBy("/users/x-*")).toEqual(["/users/x-", "/users/x-/a", "/users/x-y"]);
});

describe("a token of 0.10.0", () => {
  test("loses the neighbours of its prefix, unless that ends in punctuation", async () => {
    expect(await readableWith(await storeAsRelease("old-digit", "/users/1"))).toEqual(["/users/1", "/users/1/a", "/users/1/b"]);
    expect(await readableWith(await storeAsRelease("old-hyphen", "/users/x-"))).toEqual(["/users/x-", "/users/x-/a", "/users/x-y"]);
  });

  test("is listed with the scope that it had, and with its meaning beside that", async () => {
    const { scope, fullScope } = await ok(await storeAsRelease("old-listed", "/mail-"), `${node.pico}/_sys/identity`);
    expect([scope.streams, fullScope.streams]).toEqual([[{ prefix: "/mail-" }], [{ startsWith: "/mail-" }]]);
  });

  test("that was signed has the same rule", () => {
    const { streams } = decodeRights({ streams: [{ prefix: "/users/1" }, { prefix: "/mail-" }], ops: ["view"], aud: ["pico"] });
    expect(streams).toEqual([{ prefix: "/users/1" }, { startsWith: "/mail-" }]);
  });
});
