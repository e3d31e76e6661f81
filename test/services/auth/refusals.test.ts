/** A refusal names what to grant, and nothing that the token may not learn. `test/docs/permissions.ci.test.ts` tries that for each action. */
import { afterAll, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import type { Matcher } from "../../../src/domain/auth/matcher.ts";
import type { Permission } from "../../../src/domain/auth/scope.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, send, sign, statusOf } from "./secure-cluster.ts";

const node = await MemoryNode.start({ auth: AUTH });
const root = new PicoClient({ url: node.pico, token: ROOT });
afterAll(() => node[Symbol.asyncDispose]());

const tokenFor = (ops: Permission[], ...names: string[]) =>
  issue(node, { audiences: ["pico"], ops, streams: names.map((exact) => ({ exact })) });

async function refusalOf(token: string, path: string, method = "GET", body?: object): Promise<string> {
  const response = await send(token, node.pico + path, { method, ...(body && { body }) });
  expect(response.status).toBe(403);
  return (await response.json()).message;
}

test("one refusal names both the operation and the stream", async () => {
  expect(await refusalOf(await tokenFor(["view"], "/own"), "/other", "POST", {})).toEndWith(
    'does not allow the operation append, and does not cover the stream "/other" (the token covers only /own)',
  );
});

test("a refusal explains whole segments only if the name begins with the text of a prefix", async () => {
  const token = await issue(node, { audiences: ["pico"], ops: ["view"], streams: [{ prefix: "/mail-" }] });
  expect(await refusalOf(token, "/mail-x")).toEndWith(
    "(the token covers only the prefix /mail-; a prefix covers whole segments, whereas startsWith matches any beginning of a name)",
  );
  expect(await refusalOf(token, "/other")).toEndWith("(the token covers only the prefix /mail-)");
});

test("a refusal to sign names only the missing streams and prefixes, and at most ten", async () => {
  const token = await tokenFor(["view"], "/own");
  expect(await refusalOf(token, "/_sys/sign", "POST", { streams: ["/own", "/a", { prefix: "/b/" }] })).toContain(
    'does not cover the stream "/a" and the prefix "/b/" (',
  );
  const streams = Array.from({ length: 12 }, (_, at) => `/s${at}`);
  expect(await refusalOf(token, "/_sys/sign", "POST", { streams })).toContain('the stream "/s9" and 2 more (');
});

test("the refusal for a duplicate's output names the prefix, and not the original's reference", async () => {
  const queue = root.queue("twice");
  await queue.create();
  const original = await queue.send(1, { id: "same", output: true });
  const duplicate = await queue.send(1, { id: "same", output: true });
  await queue.work(() => "result", { untilEmpty: true });
  const originalOutput = await queue.job(original).outputStream();
  expect(duplicate).not.toBe(original);
  const withoutPrefix = (ref: string): string => ref.slice(ref.indexOf("-"));
  const token = await tokenFor(["view", "create"], "/twice", originalOutput.replace(withoutPrefix(original), withoutPrefix(duplicate)));
  for (const method of ["GET", "PUT"]) {
    const message = await refusalOf(token, `/_sys/queues/twice/messages/${duplicate}/output`, method);
    expect(message).toContain('does not cover the prefix "/twice/output/"');
    expect(message).not.toContain(originalOutput);
  }
});

test("the refusal for a queue's source is the same whether or not the queue has the default one", async () => {
  const token = await tokenFor(["read"], "/own");
  const messages = [];
  for (const settings of [{}, { source: "/secret" }]) {
    await root.queue("jobs").create(settings);
    messages.push(await refusalOf(token, "/_sys/queues/jobs"));
    await root.queue("jobs").delete();
  }
  expect(messages).toEqual([expect.stringContaining('unless the queue names another source, grant the stream "/jobs"'), messages[0]]);
});

test("a token that covers the default source is pointed to the queue's setting", async () => {
  await root.queue("moved").create({ source: "/secret" });
  const message = await refusalOf(await tokenFor(["read"], "/moved"), "/_sys/queues/moved");
  expect(message).toContain("setting source");
  expect(message).not.toMatch(/secret|grant/);
});

test("the refusal for a table does not tell which of its possible streams exists", async () => {
  const tenant = await issue(node, { audiences: ["pico"], ops: ["view"], streams: [{ prefix: "/acme/" }], autoPrefixStreams: true });
  const token = await sign(node, tenant, { streams: ["/own"], ops: ["view"] });
  const path = "/_sys/iceberg/v1/namespaces/acme/tables/clicks";
  const refusal = async (): Promise<string> => (await (await send(token, node.pico + path)).json()).error.message;
  const before = await refusal();
  expect(before).toMatch(/the stream "\S+" or the stream "\S+"/);
  for (const name of ["/acme/clicks", "/acme/acme/clicks"]) {
    await ok(ROOT, node.pico + name, { method: "PUT" });
    expect(await refusal()).toBe(before);
    await ok(ROOT, node.pico + name, { method: "DELETE" });
  }
});

test("a call accepts the rights that the refusals of 0.9.0 named, and still needs one for each child's output", async () => {
  const [parents, children] = [root.queue("calling"), root.queue("called")];
  await Promise.all([parents.create(), children.create()]);
  const ref = await parents.send(1);
  const child = await children.send(1, { output: true });
  const output = await children.job(child).outputStream();
  const prefix = output.slice(0, output.indexOf("-") + 1);
  const path = `/_sys/queues/calling/messages/${ref}/steps`;
  const { messages } = await ok(ROOT, `${node.pico}/_sys/queues/calling/receive`, { method: "POST", body: {} });
  const body = { receipt: messages[0].receipt, from: 0, step: { type: "call", name: "work", value: { queue: "called", refs: [child] } } };
  const tokenWith = (...outputs: Matcher[]) =>
    issue(node, { audiences: ["pico"], ops: ["read", "append"], streams: [{ exact: "/calling" }, { exact: "/called" }, ...outputs] });
  for (const exact of [prefix, output]) {
    expect(await refusalOf(await tokenWith({ exact }), path, "POST", body)).toContain('does not cover the prefix "/called/output/"');
  }
  for (const outputs of [
    [{ startsWith: prefix }],
    [{ exact: prefix }, { startsWith: `${prefix}0-` }],
    [{ exact: prefix }, { exact: output }],
  ]) {
    expect(await statusOf(await tokenWith(...outputs), node.pico + path, { method: "POST", body })).toBe(200);
  }
});

test("the refusal of a commit does not tell whether a stream has the name of a partition", async () => {
  const token = await tokenFor(["read"], "/own");
  const refusal = () => refusalOf(token, "/_groups/g/offsets", "PUT", { offsets: { "/hidden?partition=0": { position: 0 } } });
  const before = await refusal();
  expect(before).toContain('does not cover the stream "/hidden" (');
  await ok(ROOT, `${node.pico}/${encodeURIComponent("hidden?partition=0")}`, { method: "PUT" });
  expect(await refusal()).toBe(before);
});
