/** Each table has a name of its own in the catalog, whatever its stream is called and whatever the token's prefix. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { settingsLines } from "../../../../src/cli/topic/settings-lines.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { formatToken, generateToken } from "../../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { streamDirectory } from "../../../../src/services/export/formats/paths.ts";
import { encodeStreamPath } from "../../../../src/wire/stream-name.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(120_000);
const bootstrapToken = generateToken("root", systemRandom);
const ROOT_TOKEN = formatToken(bootstrapToken);
const STREAMS = [
  "/acme",
  "/acme/",
  "/acme/orders",
  "/acme/acme/orders",
  "/acme/only",
  "/acme/plain",
  "/acme/default/orders",
  "/acme//orders",
  "/acme/a b%/é+/x.y",
  "/acme/acme2/x",
  "/acme2/x",
];

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start({ auth: { isRequired: true, bootstrapToken } });
  const headers = { authorization: `Bearer ${ROOT_TOKEN}`, "pico-files": "iceberg" };
  for (const name of STREAMS) expect((await fetch(node.pico + encodeStreamPath(name), { method: "PUT", headers })).status).toBe(201);
  await new PicoClient({ url: node.pico, token: ROOT_TOKEN }).stream("/acme/acme/plain").create();
});
afterAll(() => node[Symbol.asyncDispose]());

let tokenCount = 0;
async function tokenFor(prefix: string | null): Promise<string> {
  if (prefix === null) return ROOT_TOKEN;
  const scope = { streams: [{ prefix }], ops: ["read", "head", "list"], audiences: ["pico"], autoPrefixStreams: true };
  const headers = { authorization: `Bearer ${ROOT_TOKEN}`, "content-type": "application/json" };
  const body = JSON.stringify({ id: `tenant-${++tokenCount}`, scope });
  const response = await fetch(`${node.admin}/admin/tokens`, { method: "POST", headers, body });
  return ((await response.json()) as { token: string }).token;
}

async function get(token: string, path: string) {
  const response = await fetch(node.pico + path, { headers: { authorization: `Bearer ${token}` } });
  return { status: response.status, ...JSON.parse(await response.text()) };
}

const catalogPath = (levels: readonly string[]): string => `/_sys/iceberg/v1/namespaces/${encodeURIComponent(levels.join("\x1f"))}`;

/** Returns the directory of the table's stream, or else the status. */
async function load(token: string, table: readonly string[]): Promise<string | number> {
  const { status, metadata } = await get(token, `${catalogPath(table.slice(0, -1))}/tables/${encodeURIComponent(table.at(-1) ?? "")}`);
  return metadata?.location.split("/").at(-2) ?? status;
}

async function listAll(token: string, parent: readonly string[] = []): Promise<string[][]> {
  const { namespaces } = await get(token, `/_sys/iceberg/v1/namespaces?parent=${encodeURIComponent(parent.join("\x1f"))}`);
  const tables: string[][] = [];
  for (const levels of namespaces) {
    for (const { namespace, name } of (await get(token, `${catalogPath(levels)}/tables`)).identifiers) tables.push([...namespace, name]);
    tables.push(...(await listAll(token, levels)));
  }
  return tables;
}

test.each([null, "/acme/", "/acme"])(
  "with the prefix %p, each table is listed once, under the name that its status has",
  async (prefix) => {
    const token = await tokenFor(prefix);
    const covered = STREAMS.filter((name) => prefix === null || name === prefix || name.startsWith("/acme/"));
    const reported: string[][] = [];
    for (const name of covered) reported.push((await get(token, `/_streams${encodeStreamPath(name)}`)).filesStatus.table);
    expect((await listAll(token)).sort()).toEqual(reported.toSorted());
    expect(await Promise.all(reported.map((table) => load(token, table)))).toEqual(covered.map(streamDirectory));
  },
);

test("a name is relative to the prefix, and is taken as absolute only if no stream has the relative one", async () => {
  const token = await tokenFor("/acme/");
  expect(await load(token, ["default", "orders"])).toBe("acme.orders");
  expect(await load(token, ["acme", "orders"])).toBe("acme.acme.orders");
  expect(await load(token, ["acme", "acme", "orders"])).toBe("acme.acme.orders");
  expect(await load(token, ["acme", "only"])).toBe("acme.only");
  expect(await load(token, ["acme", "plain"])).toBe(404);
});

test("an escaped name leads to any table that the token covers, and to no other", async () => {
  const token = await tokenFor("/acme/");
  const loadEscaped = (name: string) => load(token, ["default", "escaped", name]);
  expect(await loadEscaped("~2facme~2forders")).toBe("acme.orders");
  expect([await loadEscaped("~2facme2~2fx"), await loadEscaped("~2fabsent")]).toEqual([403, 403]);
  for (const name of ["acme~2forders", "~2f~61cme~2forders", "~2facme~2f~ff", "~"]) expect(await loadEscaped(name)).toBe(404);
});

test("a parent that is encoded twice, as by PyIceberg, is found", async () => {
  const { namespaces } = await get(ROOT_TOKEN, `/_sys/iceberg/v1/namespaces?parent=acme%1F${encodeURIComponent("a%20b%25")}`);
  expect(namespaces).toEqual([["acme", "a b%", "é+"]]);
});

test("the command line quotes a part with a dot, which would otherwise name another table", async () => {
  const settings = await new PicoClient({ url: node.pico, token: ROOT_TOKEN }).topic("/acme/a b%/é+/x.y").settings();
  expect(settingsLines("/s", settings)).toContain('files-table=acme.a b%.é+."x.y"');
});
