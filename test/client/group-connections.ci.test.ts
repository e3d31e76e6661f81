/** A group's member under a token's limit on connections. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { globalSeams } from "../../src/client/core/environment.ts";
import { type ClientClock, type Fetch, PicoClient } from "../../src/client/index.ts";
import { AUTH, ROOT } from "../services/auth/secure-cluster.ts";
import { eventually } from "../support/eventually.ts";
import { MemoryNode } from "../support/memory-node.ts";

let node: MemoryNode;
let root: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  root = new PicoClient({ url: node.pico, token: ROOT });
});
afterAll(() => node[Symbol.asyncDispose]());

/** Starts a member on empty streams. Its clock shortens the pauses, and can be moved ahead. */
async function startMember(streamCount: number, connections: number) {
  const id = crypto.randomUUID();
  const names = Array.from({ length: streamCount }, (_, index) => `/${id}/${index}`);
  for (const name of names) await root.stream(name).create();
  const { token } = await root.sign({
    streams: [{ prefix: "/" }],
    ops: ["create", "append", "read", "head"],
    subject: id,
    limits: { connections },
  });
  const seen = { texts: [] as string[], openPolls: 0, refusals: 0, aheadMs: 0 };
  const clock: ClientClock = {
    nowMs: globalSeams.clock.nowMs,
    monotonicMs: () => globalSeams.clock.monotonicMs() + seen.aheadMs,
    schedule: (delayMs, run) => globalSeams.clock.schedule(delayMs <= 5000 ? delayMs / 20 : delayMs, run),
  };
  const fetch: Fetch = async (url, init) => {
    const polls = url.includes("live=long-poll") ? 1 : 0;
    seen.openPolls += polls;
    try {
      const response = await globalSeams.fetch(url, init);
      if (response.status === 429) seen.refusals += 1;
      return response;
    } finally {
      seen.openPolls -= polls;
    }
  };
  const client = () => new PicoClient({ url: node.pico, token, seams: { clock, fetch } });
  const stopping = new AbortController();
  const consume = async () => {
    const batches = client().group(id).consume(names, { signal: stopping.signal, sessionTimeoutMs: 300_000 });
    for await (const batch of batches) seen.texts.push(...batch.records.map((record) => record.text()));
  };
  const consuming = consume().catch((error: unknown) => {
    if (!stopping.signal.aborted) throw error;
  });
  const stop = async () => {
    stopping.abort();
    await consuming;
  };
  return { names, seen, client, [Symbol.asyncDispose]: stop };
}

test("a member with more units than connections reads them all, and lets the token append", async () => {
  await using member = await startMember(6, 3);
  const { names, seen } = member;
  await eventually(() => seen.refusals > 0);
  for (const name of names) await member.client().stream(name).append(name);
  await eventually(() => seen.texts.length === names.length);
  expect(seen.texts.toSorted()).toEqual(names);
});

test("a member whose long polls take exactly all connections gives way to another client of the token", async () => {
  await using member = await startMember(1, 1);
  const { names, seen } = member;
  await eventually(() => seen.openPolls === 1 || seen.refusals > 0);
  await root.stream("/other").create();
  const other = member.client().stream("/other");
  // The first appends may arrive before the long poll.
  while (seen.refusals === 0) await other.append("early");
  await other.append("late");
  for (const name of names) await root.stream(name).append(name);
  await eventually(() => seen.texts.length === 1);
  expect(seen.texts).toEqual(names);
});

test("a member returns to long polls a minute after the last refusal", async () => {
  await using member = await startMember(1, 2);
  const { seen } = member;
  await root.stream("/idle").create();
  const other = new AbortController();
  const reading = Array.fromAsync(member.client().stream("/idle").records({ live: "long-poll", signal: other.signal })).catch(() => []);
  await eventually(() => seen.openPolls === 2 || seen.refusals > 0);
  await eventually(() => seen.refusals > 0 && seen.openPolls === 1);
  other.abort();
  await reading;
  await eventually(() => seen.openPolls === 0);
  while (seen.openPolls === 0) {
    seen.aheadMs += 60_000;
    await Bun.sleep(50);
  }
  expect(seen.openPolls).toBe(1);
});
