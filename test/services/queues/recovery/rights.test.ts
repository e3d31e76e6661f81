/** The rights that a redrive with descendants and a rerun need, and whose name is on a new body. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { SUBJECT_HEADER } from "../../../../src/domain/auth/subject-header.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, send, sign, statusOf } from "../../auth/secure-cluster.ts";

const POST = { method: "POST", body: {} };

/** Makes a dead parent in the queue `acme`, with a dead child in `shared`. `sender` sends the parent. */
async function deadFamily(node: MemoryNode, sender = ROOT) {
  const call = (path: string, body?: object, token = ROOT) =>
    ok(token, `${node.pico}/_sys/queues/${path}`, body === undefined ? {} : { method: "POST", body });
  await ok(ROOT, `${node.pico}/_sys/queues/acme`, { method: "PUT", body: { source: "/acme/jobs" } });
  await ok(ROOT, `${node.pico}/_sys/queues/shared`, { method: "PUT", body: {} });
  const { ref } = await call("acme/messages", { body: "parent" }, sender);
  const child = await call("shared/messages", { body: "child", output: true });
  const [{ receipt }] = (await call("acme/receive", {})).messages;
  const step = { type: "call", name: "work", value: { queue: "shared", refs: [child.ref] } };
  await call(`acme/messages/${ref}/steps`, { receipt, from: 0, step });
  await call("shared/settle", { reject: [{ receipt: (await call("shared/receive", {})).messages[0].receipt }] });
  await eventually(async () => (await call(`acme/messages/${ref}`)).children.dead === 1);
  await call("acme/settle", { reject: [{ receipt }] });
  return { url: `${node.pico}/_sys/queues/acme/messages/${ref}`, call };
}

const tokenFor = (node: MemoryNode, ops: string[], ...prefixes: string[]) =>
  issue(node, { audiences: ["pico"], ops, streams: prefixes.map((prefix) => ({ prefix })) });

test("a redrive with descendants changes nothing unless the token covers each queue", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { url, call } = await deadFamily(node);
  for (const token of [await tokenFor(node, ["read", "append"], "/acme/"), await tokenFor(node, ["read"], "/acme/", "/shared")]) {
    expect(await statusOf(token, `${url}/redrive`, POST)).toBe(403);
  }
  expect([await call("acme"), await call("shared")]).toMatchObject([{ dead: 1 }, { dead: 1 }]);
  const token = await tokenFor(node, ["read", "append"], "/acme/", "/shared");
  expect(await ok(token, `${url}/redrive`, POST)).toEqual({ redriven: 2, skipped: [] });
});

test("a redrive with descendants names the child's queue if the token does not cover it", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { url } = await deadFamily(node);
  const response = await send(await tokenFor(node, ["read", "append"], "/acme/"), `${url}/redrive`, POST);
  expect([response.status, (await response.json()).message]).toEqual([403, expect.stringContaining('the source of queue "shared"')]);
});

test("a rerun needs the rights to redrive and to cancel in its own queue, and its preview only the right to view", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { url } = await deadFamily(node);
  const all = ["read", "append", "trim"];
  for (const missing of all) {
    const ops = all.filter((op) => op !== missing);
    expect(await statusOf(await tokenFor(node, ops, "/acme/"), `${url}/rerun`, POST)).toBe(403);
  }
  const stranger = await tokenFor(node, all, "/other/");
  expect([await statusOf(stranger, `${url}/rerun`, POST), await statusOf(stranger, `${url}/rerun`)]).toEqual([403, 403]);
  expect(await ok(await tokenFor(node, ["read"], "/acme/"), `${url}/rerun`)).toEqual({
    kept: [],
    repeated: [{ name: "work", kind: "call" }],
  });
  expect(await statusOf(await tokenFor(node, all, "/acme/"), `${url}/rerun`, POST)).toBe(200);
});

test.each([
  ["keeps its sender's subject", {}, ["ann"]],
  ["with a new body loses it", { from: "work", body: "fixed" }, []],
])("a rerun %s", async (_, body, subjects) => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const sender = await sign(node, ROOT, { subject: "ann", ops: ["append"], streams: [{ prefix: "/acme/" }] });
  const { url, call } = await deadFamily(node, sender);
  const { ref } = await ok(ROOT, `${url}/rerun`, { method: "POST", body });
  const { headers } = await call(`acme/messages/${ref}`);
  expect(headers.filter(({ name }) => name === SUBJECT_HEADER).map(({ value }) => value)).toEqual(subjects);
});

test("a worker's token may download the payload of a rerun, and another team's may not", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const client = new PicoClient({ url: node.pico, token: ROOT });
  const queue = client.queue("acme");
  await queue.create({ source: "/acme/jobs" });
  await client.stream("/acme/jobs").appendPayload(new Blob(["content"]));
  const [{ ref, receipt }] = (await ok(ROOT, `${node.pico}/_sys/queues/acme/receive`, POST)).messages;
  await ok(ROOT, `${node.pico}/_sys/queues/acme/settle`, { method: "POST", body: { reject: [{ receipt }] } });
  await queue.job(ref).rerun();
  const [{ payload }] = (await ok(ROOT, `${node.pico}/_sys/queues/acme/receive`, POST)).messages;
  const tokens = [await tokenFor(node, ["read"], "/acme/"), await tokenFor(node, ["read"], "/other/")];
  expect(await Promise.all(tokens.map((token) => statusOf(token, node.pico + payload.url)))).toEqual([200, 403]);
});
