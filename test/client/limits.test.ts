/** The client against real limits. Its clock shortens the pauses, so the tests wait only as long as the node's limits need. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { globalSeams } from "../../src/client/core/environment.ts";
import { DurableStreamsClient, PicoClient, type RetryOptions, type TokenLimits } from "../../src/client/index.ts";
import { AUTH, ROOT } from "../services/auth/secure-cluster.ts";
import { MemoryNode } from "../support/memory-node.ts";

let node: MemoryNode;
let root: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  root = new PicoClient({ url: node.pico, token: ROOT });
});
afterAll(() => node[Symbol.asyncDispose]());

const isLimitPause = (delayMs: number) => delayMs >= 1000 && delayMs < 1100;

/** Retries are off, which must not keep a request from waiting for a limit. */
async function optionsWith(limits: TokenLimits, retry: RetryOptions = {}) {
  const { token } = await root.sign({
    streams: [{ prefix: "/" }],
    ops: ["create", "append", "read", "head"],
    subject: crypto.randomUUID(),
    limits,
  });
  const { clock } = globalSeams;
  const schedule: typeof clock.schedule = (delayMs, run) => clock.schedule(isLimitPause(delayMs) ? 5 : delayMs, run);
  return { token, retry: { attemptsMax: 1, ...retry }, seams: { clock: { ...clock, schedule } } };
}

test("appends without a producer, and reads, wait for the limit, and each record is stored once", async () => {
  const limits = new Set<string | undefined>();
  const options = await optionsWith({ connections: 1 }, { onLimit: ({ error }) => limits.add(error.facts.limit) });
  const stream = new PicoClient({ url: node.pico, ...options }).stream("/waits");
  const durable = new DurableStreamsClient({ url: node.durableStreams, ...options }).stream("/waits");
  const values = Array.from({ length: 20 }, (_, index) => index);
  await stream.appendJson(-1, { create: true });
  await Promise.all(values.flatMap((value) => [value % 2 === 0 ? stream.appendJson(value) : durable.appendJson(value), stream.head()]));
  const stored = (await stream.read()).records.map((record) => Number(record.text()));
  expect([stored.sort((left, right) => left - right), [...limits]]).toEqual([[-1, ...values], ["connections"]]);
});

test("a producer keeps its order when its batches are rejected", async () => {
  const stream = new PicoClient({ url: node.pico, ...(await optionsWith({ appendBytesPerSec: 500_000 })) }).stream("/ordered");
  await stream.create();
  const bodies = Array.from({ length: 8 }, (_, index) => String(index).repeat(80_000));
  const producer = stream.producer({ id: "p", batchBytesMax: 100_000 });
  await Promise.all(bodies.map((body) => producer.append(body)));
  await producer.close();
  const records = await Array.fromAsync(root.stream("/ordered").records({ live: "off" }));
  expect(records.map((record) => record.text())).toEqual(bodies);
});

test("a wait ends with its signal, or at limitWaitMsMax with an error that names the limit", async () => {
  const abort = new AbortController();
  const options = await optionsWith({ appendBytesPerSec: 1 }, { onLimit: () => abort.abort(new Error("gave up")) });
  const stream = new PicoClient({ url: node.pico, ...options }).stream("/impatient");
  await stream.append("x".repeat(10_000), { create: true });
  await expect(stream.append("y", { signal: abort.signal })).rejects.toThrow("gave up");
  const impatient = new PicoClient({ url: node.pico, token: options.token, retry: { limitWaitMsMax: 60_000 } }).stream("/impatient");
  const error = await impatient.append("y").catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "capacity_exceeded", isOutcomeUnknown: false, facts: { limit: "appendBytesPerSec" } });
  expect((await stream.head()).tail).toBe(1);
});
