/** What a workflow waits for on an idle node: each step takes one request and one write of the WAL, and so does a start or a wake. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { PicoClient, type PicoQueue } from "../../../../../src/client/index.ts";
import { WalWriter } from "../../../../../src/engine/wal/writer.ts";
import { Receivers } from "../../../../../src/services/queues/core/delivery/receivers.ts";
import { eventually } from "../../../../support/eventually.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";

setDefaultTimeout(120_000);

const HOUR_MS = 3_600_000;

type Kind = "sleeper" | "steps";

interface Costs {
  /** The last part of each request's path, in the order in which they were sent. It leaves out the worker's long polls. */
  readonly requests: readonly string[];
  readonly writeCount: number;
}

/** Runs a worker with one sleeping job. Returns the costs from the call of `act` until a handler ends. */
async function costsOf(act: (queue: PicoQueue<Kind>, sleeperRef: string) => Promise<unknown>): Promise<Costs> {
  await using node = await MemoryNode.start();
  using waits = spyOn(Receivers.prototype, "wait");
  using entries = spyOn(WalWriter.prototype, "append");
  let requests: string[] = [];
  const client = new PicoClient({
    url: node.pico,
    seams: {
      fetch(url, init) {
        const name = new URL(url).pathname.split("/").at(-1) ?? "";
        if (name !== "receive") requests.push(name);
        return fetch(url, init);
      },
    },
  });
  const queue = client.queue<Kind>("jobs");
  await queue.create();
  const ended = Promise.withResolvers<Costs>();
  const stopping = new AbortController();
  const working = queue.work(
    async (job) => {
      for (let step = 0; step < 5; step++) await job.step(`step ${step}`, () => step);
      if (job.json() === "sleeper") await job.waitFor("go", HOUR_MS);
      const segments = new Set(entries.mock.results.map(({ value }) => value.segment.number));
      ended.resolve({ requests: [...requests], writeCount: segments.size });
    },
    { concurrency: 10, leaseMs: HOUR_MS, sleepAfterMs: 0, signal: stopping.signal },
  );
  try {
    const sleeperRef = await queue.send("sleeper");
    await eventually("the job sleeps", async () => (await queue.describe()).delayed === 1);
    await eventually("the worker waits", () => waits.mock.results.some(({ value }) => Bun.peek.status(value) === "pending"));
    requests = [];
    entries.mockClear();
    await act(queue, sleeperRef);
    return await ended.promise;
  } finally {
    stopping.abort();
    await working;
  }
}

test("a signal shares its write with the lease of the job that it wakes, which replays its steps without a request", async () => {
  const costs = await costsOf((queue, sleeperRef) => queue.job(sleeperRef).signal("go"));
  expect(costs).toEqual({ requests: ["signals"], writeCount: 1 });
});

test("a workflow takes one write for its job and its lease, and one for each step", async () => {
  const costs = await costsOf((queue) => queue.send("steps"));
  expect(costs).toEqual({ requests: ["jobs", "steps", "steps", "steps", "steps", "steps"], writeCount: 6 });
});
