/** The worker against a scripted server, on a clock that only the test advances. */
import { expect, test } from "bun:test";
import { type Fetch, PicoClient, type QueueMessage, type WorkOptions } from "../../../src/client/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const LEASE_MS = 1000;
const FROZEN_MS = 3_600_000;

/** A receipt is `SEQ.ATTEMPT`. Handlers run until `end` is called with theirs. */
function startWorker(options: WorkOptions) {
  const clock = new ManualClock();
  const worker = {
    clock,
    /** Such as `ack 0.1`. */
    outcomes: [] as string[],
    extended: [] as string[],
    errors: [] as string[],
    started: [] as QueueMessage[],
    stale: [] as string[],
    holdsExchanges: false,
    /** How long the response to each extension takes. The last applies to all later ones. */
    extensionDelaysMs: [0],
    poll: null as ((messages: object[]) => void) | null,
    async deliver(receipt: string, flags: object = {}): Promise<void> {
      await clock.advance(1);
      const [seq, attempt] = receipt.split(".").map(Number);
      const respond = worker.poll ?? expect.unreachable("the worker does not poll");
      worker.poll = null;
      respond([{ receipt, ref: `q-0-${seq}-1`, seq, attempt, leaseMs: LEASE_MS, timestamp: 1, ...flags }]);
      await clock.advance(1);
    },
    async end(receipt: string): Promise<void> {
      ends.get(receipt)?.();
      await clock.advance(1);
    },
  };
  const ends = new Map<string, () => void>();
  const acknowledged = new Set<string>();
  const delayExtension = async (): Promise<void> => {
    const delaysMs = worker.extensionDelaysMs;
    const delayMs = (delaysMs.length > 1 ? delaysMs.shift() : delaysMs[0]) ?? 0;
    if (delayMs > 0) await new Promise<void>((resolve) => clock.schedule(delayMs, resolve));
  };
  const fetch: Fetch = async (url, init) => {
    const body = JSON.parse(new TextDecoder().decode(init.body));
    if (body.waitMs > 0) return Response.json({ messages: await new Promise((resolve) => (worker.poll = resolve)) });
    if (worker.holdsExchanges && url.endsWith("/receive")) await new Promise(() => {});
    for (const list of ["ack", "retry", "release"])
      for (const item of body[list] ?? []) worker.outcomes.push(`${list} ${item.receipt ?? item}`);
    for (const { receipt } of body.extend ?? []) worker.extended.push(receipt);
    const extendedAfterAck = body.ack?.filter((receipt: string) => JSON.stringify(body.extend ?? []).includes(`"${receipt}"`)) ?? [];
    const repeatedAcks = body.ack?.filter((receipt: string) => acknowledged.has(receipt)) ?? [];
    for (const receipt of body.ack ?? []) acknowledged.add(receipt);
    if (body.extend !== undefined) await delayExtension();
    return Response.json({ messages: [], stale: [...worker.stale, ...extendedAfterAck, ...repeatedAcks] });
  };
  const handle = (message: QueueMessage) => {
    worker.started.push(message);
    return new Promise<void>((end) => ends.set(message.receipt, end));
  };
  const onError = (error: unknown) => worker.errors.push(String(error));
  void new PicoClient({ url: "http://127.0.0.1:1", seams: { fetch, clock } }).queue("q").work(handle, { onError, ...options });
  return worker;
}

test("a success that comes too late is reported, and its next delivery is acknowledged without running", async () => {
  const worker = startWorker({});
  worker.stale = ["0.1"];
  await worker.deliver("0.1");
  await worker.end("0.1");
  await worker.deliver("0.2");
  expect(worker.errors).toEqual([expect.stringContaining("the lease was lost")]);
  expect([worker.started.length, worker.outcomes]).toEqual([1, ["ack 0.1", "ack 0.2"]]);
});

test("a handler that returns after its signal has aborted runs again", async () => {
  const worker = startWorker({});
  worker.stale = ["0.1"];
  await worker.deliver("0.1");
  await worker.clock.advance(LEASE_MS / 2);
  expect(worker.started[0]?.signal.aborted).toBe(true);
  await worker.end("0.1");
  await worker.deliver("0.2");
  expect([worker.started.length, worker.errors.length]).toEqual([2, 1]);
});

test("leases are extended and outcomes sent while every receive hangs", async () => {
  const worker = startWorker({ concurrency: 5 });
  const receipts = ["0.1", "1.1", "2.1", "3.1", "4.1"];
  worker.holdsExchanges = true;
  for (const receipt of receipts) await worker.deliver(receipt);
  for (const receipt of receipts.slice(1)) await worker.end(receipt);
  await worker.clock.advance(3 * LEASE_MS);
  expect([worker.outcomes, worker.extended.slice(-4), worker.errors]).toEqual([["ack 4.1"], receipts.slice(0, 4), []]);
});

test.each([
  ["one extension gets no response", [FROZEN_MS, 0]],
  ["an extension and its first copy get no response", [FROZEN_MS, FROZEN_MS, 0]],
  ["every extension takes more than a quarter of it", [0.4 * LEASE_MS]],
  ["an extension is slow, and its copy gets no response", [0.4 * LEASE_MS, FROZEN_MS, 0]],
])("a short lease holds if %s", async (_, delaysMs) => {
  const worker = startWorker({});
  worker.extensionDelaysMs = [...delaysMs];
  await worker.deliver("0.1");
  await worker.clock.advance(20 * LEASE_MS);
  expect([worker.started[0]?.signal.aborted, worker.errors]).toEqual([false, []]);
});

test("an ack is not reported as stale because it was copied with an extension", async () => {
  const worker = startWorker({ concurrency: 5 });
  const receipts = ["0.1", "1.1", "2.1", "3.1", "4.1"];
  worker.holdsExchanges = true;
  worker.extensionDelaysMs = [FROZEN_MS, 0];
  for (const receipt of receipts) await worker.deliver(receipt);
  for (const receipt of receipts.slice(1)) await worker.end(receipt);
  await worker.clock.advance(3 * LEASE_MS);
  expect([worker.outcomes, worker.errors]).toEqual([["ack 4.1", "ack 4.1"], []]);
});

test("the extension of a default lease is not copied", async () => {
  const worker = startWorker({});
  worker.extensionDelaysMs = [FROZEN_MS];
  await worker.deliver("0.1", { leaseMs: 30_000 });
  await worker.clock.advance(18_000);
  expect(worker.extended).toEqual(["0.1"]);
});

test("a busy worker releases a message that must run alone, and receives nothing while it runs one", async () => {
  const worker = startWorker({ concurrency: 8 });
  await worker.deliver("0.1");
  await worker.deliver("1.5", { alone: true });
  expect([worker.outcomes, worker.poll]).toEqual([["release 1.5"], null]);
  await worker.end("0.1");
  await worker.deliver("1.5", { alone: true });
  expect([worker.started.length, worker.poll]).toEqual([2, null]);
  await worker.clock.advance(30_000);
  await worker.deliver("2.1");
  expect(worker.started).toHaveLength(3);
});

test("a handler that times out frees its slot at once, and keeps its job until it ends or for 10 s", async () => {
  const worker = startWorker({ timeoutMs: 100 });
  for (const receipt of ["0.1", "1.1", "2.1"]) {
    await worker.deliver(receipt, { ordered: receipt !== "2.1" });
    await worker.clock.advance(2 * LEASE_MS);
  }
  expect([worker.outcomes, worker.extended.slice(-3).sort()]).toEqual([[], ["0.1", "1.1", "2.1"]]);
  await worker.end("1.1");
  expect(worker.outcomes).toEqual(["ack 1.1"]);
  await worker.clock.advance(5000);
  expect(worker.outcomes).toEqual(["ack 1.1", "retry 0.1"]);
  await worker.clock.advance(5000);
  expect(worker.outcomes.at(-1)).toBe("retry 2.1");
});
