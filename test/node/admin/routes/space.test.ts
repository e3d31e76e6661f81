/** `GET /admin/space` and `pico admin space`, on a node that keeps its payloads and exported files in a directory. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PicoClient } from "../../../../src/client/index.ts";
import type { Space } from "../../../../src/node/admin/schemas/space.ts";
import { AUTH, type Call, ROOT, send, statusOf } from "../../../services/auth/secure-cluster.ts";
import { runCommand } from "../../../support/command.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const TEST_MS = 60_000;
const directory = mkdtempSync(join(tmpdir(), "pico-space-"));
let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH, storage: { kind: "file", id: 1, directory } });
  await change("/a/scans", { method: "PUT" });
  await new PicoClient({ url: node.pico, token: ROOT }).stream("/a/scans").appendPayload(new Uint8Array(500_000));
  await change("/a/plain", { method: "PUT", body: "x".repeat(50_000) });
  await change("/b/topic", { method: "PUT", headers: { "pico-partitions": "4" } });
  for (const partition of [0, 1, 2, 3]) await change(`/b/topic?partition=${partition}`, { method: "POST", body: "x".repeat(20_000) });
}, TEST_MS);
afterAll(async () => {
  await node[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
}, TEST_MS);

async function change(path: string, call: Call): Promise<void> {
  const response = await send(ROOT, node.pico + path, call);
  expect(response.ok, await response.text()).toBe(true);
}

async function read(token = ROOT): Promise<Space> {
  return (await (await send(token, `${node.admin}/admin/space`)).json()) as Space;
}

async function issue(id: string, scope: object): Promise<string> {
  const response = await send(ROOT, `${node.admin}/admin/tokens`, {
    method: "POST",
    body: { id, scope: { audiences: ["admin"], ...scope } },
  });
  return ((await response.json()) as { token: string }).token;
}

test(
  "counts payloads, adds up a topic's partitions, and creates no directory",
  async () => {
    expect(await read()).toMatchObject({
      items: [{ name: "/a/scans", payloadBytes: 500_000 }, { name: "/b/topic", kind: "topic" }, { name: "/a/plain" }],
      complete: true,
    });
    expect(existsSync(join(directory, "files"))).toBe(false);
  },
  TEST_MS,
);

test(
  "a token sees and counts only its own streams, and needs cluster_read",
  async () => {
    const streams = [{ prefix: "/b/" }];
    const space = await read(await issue("confined", { streams, ops: ["cluster_read"] }));
    expect(space).toMatchObject({ items: [{ name: "/b/topic", bytes: space.totalBytes }], count: 1 });
    expect(await statusOf(await issue("lister", { streams, ops: ["list"] }), `${node.admin}/admin/space`)).toBe(403);
  },
  TEST_MS,
);

test(
  "pico admin space prints the largest names below a prefix, and the total of all",
  async () => {
    const args = ["admin", "space", "--prefix", "a/", "--limit", "1", "--admin-endpoint", node.admin, "--token", ROOT];
    const { exitCode, output } = await runCommand(args);
    expect(output).toMatch(/NAME\n.* 488\.3 KiB +- {2}\/a\/scans\n +537\.\d KiB {2}in total; 1 of 2 listed\n$/);
    expect(exitCode).toBe(0);
  },
  TEST_MS,
);

test.each(["parquet", "iceberg"])(
  "%s files count towards their stream, and are still listed after its delete",
  async (format) => {
    const name = `/c/${format}`;
    await change(name, { method: "PUT", headers: { "pico-files": format } });
    await change(name, { method: "POST", body: "a record" });
    await change(`/_streams${name}?flush`, { method: "POST" });
    expect((await read()).items.find((item) => item.name === name)?.fileBytes).toBeGreaterThan(0);
    await change(name, { method: "DELETE" });
    expect((await read()).items.filter((item) => item.name.endsWith(format))).toMatchObject([{ name: `c.${format}`, kind: "files" }]);
  },
  TEST_MS,
);
