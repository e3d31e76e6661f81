/** Who may erase, and which keys a request stands for. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { AUTH, issue, ok, ROOT, send, statusOf } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const ERASE_C2 = { method: "POST", body: { keys: ["c2"] } };

test("erasing and following an erasure need the right to delete, and the right to trim is not enough", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  await new PicoClient({ url: node.pico, token: ROOT }).stream("/signups").create();
  const scope = { streams: [{ prefix: "/" }], audiences: ["pico" as const] };
  const trimmer = await issue(node, { ...scope, ops: ["trim"] });
  const deleter = await issue(node, { ...scope, ops: ["delete"] });
  const url = `${node.pico}/_sys/erase/signups`;

  const refusal = await send(trimmer, url, ERASE_C2);
  expect([refusal.status, await refusal.text()]).toEqual([403, expect.stringContaining("delete")]);
  expect(await statusOf(deleter, url)).toBe(404);
  expect(await statusOf(deleter, url, ERASE_C2)).toBe(200);
  expect([await statusOf(trimmer, url), await statusOf(deleter, url)]).toEqual([403, 200]);
});

test("a refusal names the streams of copies that the token lacks, if it may see the queue's settings", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  await new PicoClient({ url: node.pico, token: ROOT }).queue("orders").create({ deadLetters: "/failed", finishedJobs: "/finished" });
  const scope = { streams: [{ prefix: "/orders" }, { prefix: "/finished" }], audiences: ["pico" as const] };
  const erase = async (rights: object): Promise<string> => {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico, PICO_TOKEN: await issue(node, { ...scope, ...rights }) } });
    expect(await runProgram(["erase", "/orders", "--key", "c2", "--yes"], self)).toBe(1);
    return self.errorText;
  };
  const errors = await erase({ groups: { stream: { read: true, write: true } } });
  expect(errors).toEndWith("; use a token that may also delete /failed; get one with pico admin tokens issue\n");
  const withoutView = await erase({ ops: ["delete"] });
  expect(withoutView).toContain("may also delete the deadLetters and finishedJobs of its queues");
  expect(withoutView).not.toContain("/failed");
});

test.each([["c2"], ['"c2"'], ['say "hi"\n'], ["\ufeffc2"]])("an erasure of %j removes exactly what a search for it finds", async (key) => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const stream = new PicoClient({ url: node.pico, token: ROOT }).stream("/signups");
  await stream.create();
  const keys = [
    key,
    JSON.stringify(key),
    JSON.stringify(JSON.stringify(key)),
    `'${key}'`,
    ` ${key}`,
    key.toUpperCase(),
    key.slice(1, -1) || "c",
  ];
  await stream.append(keys.map((each) => ({ key: each, body: "x" })));
  const search = async () => {
    const { records } = await ok(ROOT, `${node.pico}/_sys/search/signups?${new URLSearchParams({ key })}`);
    return records.map(({ seq }: { seq: number }) => seq).sort();
  };
  expect(await search()).toEqual([0, 1]);

  const status = await ok(ROOT, `${node.pico}/_sys/erase/signups`, { method: "POST", body: { keys: [key, key] } });
  expect(status.keyCount).toBe(1);
  await eventually(async () => (await stream.erasureStatus())?.milestone === "unreadable");
  expect(await search()).toEqual([]);
  expect((await stream.read()).records.map(({ seq }) => seq)).toEqual([2, 3, 4, 5, 6]);
});
