/** Which appends share a request, and that each call behaves as if it had its own. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PicoClient, type PicoStream } from "../../../src/client/index.ts";
import { AUTH, issue, READ_WRITE, ROOT, revoke, startSecureCluster } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { quiet } from "../../support/manual-clock.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { failureOf, SharingClient, textsOf } from "./sharing-client.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
});
afterAll(() => node[Symbol.asyncDispose]());

const STAMP = { id: "p", epoch: 1, seq: 0 };

/** Holds the next shared request until `release`. */
function holdNext(sharing: SharingClient) {
  const arrived = Promise.withResolvers<AbortSignal>();
  const released = Promise.withResolvers<void>();
  sharing.intercept = async (send, _seen, { signal }) => {
    sharing.intercept = (sendLater) => sendLater();
    arrived.resolve(signal);
    await released.promise;
    return send();
  };
  return { arrived: arrived.promise, release: released.resolve };
}

describe("requests", () => {
  test("only concurrent appends probe and share, and a lone one stays ordinary", async () => {
    const sharing = new SharingClient(node.pico);
    const streams = await sharing.newStreams(3);
    for (const stream of streams) expect(await sharing.appendToEach([stream])).toEqual(["ordinary"]);
    expect((await sharing.appendToEach(streams)).sort()).toEqual(["ordinary", "ordinary", "ordinary", "probe"]);
    expect(await sharing.appendToEach(streams)).toEqual(["shared 3"]);
    expect(await sharing.appendToEach(streams.slice(2))).toEqual(["ordinary"]);
  });

  test("shareAppends: false turns it off, and another value is refused", async () => {
    const sharing = await SharingClient.probed(node.pico, { shareAppends: false });
    expect(await sharing.appendToEach(await sharing.newStreams(2))).toEqual(["ordinary", "ordinary"]);
    expect(() => new PicoClient({ url: node.pico, shareAppends: "false" as never })).toThrow("pass true or false");
  });

  test("a request stays within the route's limits, and a large append has its own", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const [stream] = await sharing.newStreams(1);
    expect(await sharing.appendToEach(Array(300).fill(stream))).toEqual(["shared 256", "shared 44"]);
    expect(await sharing.appendToEach(Array(20).fill(stream), "x".repeat(16_000))).toEqual(["shared 16", "shared 4"]);
    expect(await sharing.appendToEach([stream, stream], "x".repeat(17_000))).toEqual(["ordinary", "ordinary"]);
    expect((await stream.head()).tail).toBe(323);
  });

  test.each(["stream", "topic"])("appends that have waited get their own positions and keys in a JSON %s", async (kind) => {
    const client = new PicoClient({ url: node.pico, token: ROOT });
    const name = `/waited-${kind}`;
    await client[kind](name).create({ contentType: "application/json", ...(kind === "topic" ? { partitions: 4 } : {}) });
    const stream = client.stream(name);
    const keys = ["a", "b", "c", "d", "e"];
    const appends = [];
    for (const key of keys) {
      appends.push(stream.appendJson([[key, key]], { key }));
      // This ends the burst, but lets no response arrive.
      for (let turn = 0; turn < 50; turn++) await undefined;
    }
    const results = await Promise.all(appends);
    const records = await Array.fromAsync(client[kind](name).records({ live: "off" }));
    const stored = records.map((record) => [new TextDecoder().decode(record.key), record.json(), record.seq]);
    expect(stored.sort()).toEqual(keys.map((key, index) => [key, [key, key], results[index].start]));
  });

  test("a stuck request holds up other streams for at most 10 ms", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const [left, right, third, fourth] = await sharing.newStreams(4);
    const held = holdNext(sharing);
    const stuck = Promise.all([left.append("stuck"), right.append("stuck")]);
    await held.arrived;
    const early = third.append("later");
    await quiet();
    const late = fourth.append("later");
    await sharing.clock.advance(10);
    await Promise.all([early, late]);
    expect(sharing.takeKinds()).toEqual(["shared 2", "shared 2"]);
    held.release();
    await stuck;
  });

  test("a close does not leave before the waiting appends of its stream", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const [stream] = await sharing.newStreams(1);
    const calls = [stream.append("a"), stream.append("bb"), stream.append("c".repeat(20_000)), stream.append("dddd", { create: true })];
    await Promise.allSettled([...calls, stream.close()]);
    expect(sharing.bodyLengths.slice(-5)).toEqual([18, 19, 20_017, 21, 0]);
  });

  test("appends do not share credentials that a fetch adds for each caller", async () => {
    const sharing = new SharingClient(node.pico, { token: undefined });
    sharing.addedToken = ROOT;
    const streams = await sharing.newStreams(2);
    expect(await sharing.appendToEach(streams)).toContain("probe");
    expect(await sharing.appendToEach(streams)).toEqual(["ordinary", "ordinary"]);
  });

  test("producers share requests, and each keeps its order", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const streams = await sharing.newStreams(4);
    const bodies = ["a", "b", "c"];
    const producers = streams.map((stream) => stream.producer({ id: "p", batchRecordsMax: 1 }));
    const acks = await Promise.all(producers.map((producer) => Promise.all(bodies.map((body) => producer.append(body)))));
    expect(sharing.takeKinds()).toEqual(Array(3).fill("shared 4"));
    for (const ofProducer of acks) expect(ofProducer.map(({ seq }) => seq)).toEqual([1, 2, 3]);
    for (const stream of streams) expect(await textsOf(stream)).toEqual(["first", ...bodies]);
  });

  test("options that the caller changes after the call have no effect on it", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const [stream] = await sharing.newStreams(1);
    const options = { producer: { ...STAMP }, expectedTail: 1 };
    const first = stream.append("a", options);
    options.producer.seq = 1;
    options.expectedTail = 2;
    await Promise.all([first, stream.append("b", options)]);
    expect(await textsOf(stream)).toEqual(["first", "a", "b"]);
  });
});

describe("a call gives the same with and without sharing", () => {
  type Call = (stream: PicoStream) => Promise<unknown>;
  const nothing: Call = async () => {};
  const stamped: Call = (stream) => stream.append("a", { producer: STAMP });
  const stampedClose: Call = (stream) => stream.append("a", { producer: STAMP, close: true });
  const cases: [string, Call, Call][] = [
    ["records with keys and headers", nothing, (stream) => stream.append([{ key: "k", headers: [{ name: "h" }] }, "b"])],
    ["JSON values", nothing, (stream) => stream.appendJson([1, { two: 2 }])],
    ["a close", nothing, (stream) => stream.append("a", { close: true })],
    ["a producer", nothing, stamped],
    ["a duplicate", stamped, stamped],
    ["the duplicate of a close", stampedClose, stampedClose],
    ["a gap", stamped, (stream) => stream.append("b", { producer: { ...STAMP, seq: 2 } })],
    ["an old epoch", stamped, (stream) => stream.append("b", { producer: { ...STAMP, epoch: 0 } })],
    ["a producer id with spaces", stamped, (stream) => stream.append("b", { producer: { ...STAMP, id: " p " } })],
    ["the right tail", nothing, (stream) => stream.append("a", { expectedTail: 1 })],
    ["a wrong tail", nothing, (stream) => stream.append("a", { expectedTail: 0 })],
    ["a tail that is not a number", nothing, (stream) => stream.append("a", { expectedTail: Number.NaN })],
    ["a closed stream", (stream) => stream.close(), (stream) => stream.append("a")],
    ["a missing stream", (stream) => stream.delete(), (stream) => stream.append("a")],
    ["no records", nothing, (stream) => stream.append([])],
    ["a signal that has aborted", nothing, (stream) => stream.append("a", { signal: AbortSignal.abort(new Error("no")) })],
  ];

  test.each(cases)("%s", async (_name, prepare, call) => {
    const observe = async (shareAppends: boolean) => {
      const sharing = await SharingClient.probed(node.pico, { shareAppends });
      const [stream, ...company] = await sharing.newStreams(3);
      await prepare(stream);
      const [outcome, kinds] = await Promise.all([call(stream).catch((error) => error), sharing.appendToEach(company)]);
      expect(kinds.some((kind) => kind.startsWith("shared"))).toBe(shareAppends);
      const stored = await textsOf(stream).catch(({ code }) => code);
      const text = JSON.stringify({ ...outcome, timestampMs: typeof outcome.timestampMs, stored });
      return JSON.parse(text.replaceAll(/[0-9a-f-]{36}/g, "id"));
    };
    expect(await observe(true)).toEqual(await observe(false));
  });
});

describe("an abort", () => {
  test("of a waiting append stores nothing, and says so", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const [stream, ...company] = await sharing.newStreams(3);
    const abort = new AbortController();
    const aborted = failureOf(stream.append("a", { signal: abort.signal }));
    const others = sharing.appendToEach(company);
    abort.abort();
    expect(await aborted).toBe(abort.signal.reason);
    expect([abort.signal.reason.isOutcomeUnknown, await others, await textsOf(stream)]).toEqual([false, ["shared 2"], ["first"]]);
  });

  test("of a sent append ends that call at once, and the request only with its last append", async () => {
    const sharing = await SharingClient.probed(node.pico);
    const streams = await sharing.newStreams(2);
    const aborts = [new AbortController(), new AbortController()];
    const held = holdNext(sharing);
    const failures = streams.map((stream, index) => failureOf(stream.append("a", { signal: aborts[index].signal })));
    const requestSignal = await held.arrived;
    aborts[0].abort(new Error("enough"));
    expect(await failures[0]).toMatchObject({ message: "enough", isOutcomeUnknown: true });
    expect(requestSignal.aborted).toBe(false);
    aborts[1].abort();
    expect(await failures[1]).toBe(aborts[1].signal.reason);
    expect(requestSignal.aborted).toBe(true);
    held.release();
  });

  test("of an append that waits for a new token stores nothing, and sharing goes on with that token", async () => {
    const renewed = Promise.withResolvers<string>();
    const tokens = [issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }] }, "revoked"), renewed.promise];
    const sharing = await SharingClient.probed(node.pico, { token: () => tokens.shift() ?? renewed.promise });
    const [stream, ...company] = await sharing.newStreams(3);
    await revoke(node, "revoked");
    const abort = new AbortController();
    const aborted = failureOf(stream.append("a", { signal: abort.signal }));
    const others = sharing.appendToEach(company);
    await eventually(() => tokens.length === 0);
    abort.abort();
    expect(await aborted).toBe(abort.signal.reason);
    renewed.resolve(ROOT);
    await others;
    await eventually(async () => (await sharing.appendToEach(company)).includes("shared 2"));
    expect(await textsOf(stream)).toEqual(["first"]);
  });

  test("of an append that waits for a limit of its token stores nothing", async () => {
    const root = new PicoClient({ url: node.pico, token: ROOT });
    const { token } = await root.sign({ streams: [{ prefix: "/" }], ops: ["create", "append"], limits: { appendBytesPerSec: 1000 } });
    const limits: unknown[] = [];
    const sharing = await SharingClient.probed(node.pico, { token, retry: { onLimit: ({ error }) => limits.push(error.facts.limit) } });
    const [spender, stream] = await sharing.newStreams(2);
    await spender.append("x".repeat(500_000));
    const abort = new AbortController();
    const failures = ["a", "b"].map((body) => failureOf(stream.append(body, { signal: abort.signal })));
    await eventually(() => limits.length === 2);
    abort.abort(new Error("enough"));
    for (const failure of failures) expect(await failure).toMatchObject({ isOutcomeUnknown: false });
    expect([limits, await textsOf(root.stream(stream.name))]).toEqual([["appendBytesPerSec", "appendBytesPerSec"], ["first"]]);
  });
});

test("in a cluster, appends go to their owners with redirect, and only the node's own share on the admin listener", async () => {
  await using cluster = await startSecureCluster();
  const redirected = await SharingClient.probed(cluster.redirecting.pico);
  const forwarded = await SharingClient.probed(cluster.forwarding.pico);
  const names = [...(await redirected.newStreams(2)), ...(await forwarded.newStreams(3))].map(({ name }) => name);

  const streams = names.map((name) => redirected.client.stream(name));
  await Promise.all(streams.map((stream) => stream.head()));
  await redirected.appendToEach(streams);
  await Promise.all(streams.map((stream) => stream.append("next")));
  expect(redirected.takeSeen()).toEqual([
    { origin: cluster.redirecting.pico, kind: "shared 2" },
    { origin: cluster.forwarding.pico, kind: "shared 3" },
  ]);
  // After a pause the owner may be gone, so the client's own URL is asked first.
  await redirected.clock.advance(4000);
  await Promise.all(streams.slice(2).map((stream) => stream.append("late")));
  expect(redirected.takeSeen().slice(0, 3)).toEqual(Array(3).fill({ origin: cluster.redirecting.pico, kind: "ordinary" }));

  const mounted = await SharingClient.probed(`${cluster.forwarding.admin}/pico`);
  const throughProxy = names.map((name) => mounted.client.stream(name));
  expect(await mounted.appendToEach(throughProxy)).toEqual(["shared 5", "ordinary", "ordinary"]);
  expect(await mounted.appendToEach(throughProxy)).toEqual(["ordinary", "ordinary", "shared 3"]);
  // The client now knows that this is a cluster, and risks no further decline.
  await mounted.clock.advance(60_000);
  expect(await mounted.appendToEach(throughProxy)).toEqual(Array(5).fill("ordinary"));
  expect(await mounted.appendToEach(throughProxy)).toEqual(["ordinary", "ordinary", "shared 3"]);
  expect(await Promise.all(streams.map(async (stream) => (await stream.head()).tail))).toEqual([7, 7, 8, 8, 8]);

  // With --routing proxy, all share, even after a forwarded ordinary append. A node declines while it refreshes its view.
  const balanced = names.map((name) => forwarded.client.stream(name));
  await balanced[0].append("alone");
  await eventually(async () => Bun.deepEquals(await forwarded.appendToEach(balanced), ["shared 5"]));
});
