import { expect, spyOn, test } from "bun:test";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import { Loan } from "../../../src/lib/buffer-pool.ts";
import { Search } from "../../../src/services/search/search.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

const RECORD_COUNT = 8000;
const utf8 = (text: string) => new TextEncoder().encode(text);

function order(n: number) {
  const body = n % 1000 === 1 ? "not JSON" : JSON.stringify({ n: n % 3000, tag: `<${n % 3000}>`, note: "-".repeat(300) });
  return { key: utf8(`k${n % 3000}`), headers: [{ name: "trace", value: utf8(`t${n % 3000}`) }], body: utf8(body) };
}

test("the matches in compressed blocks are whole after the blocks have been freed", async () => {
  await using cluster = new PayloadCluster();
  const { core: writer } = await cluster.start();
  await cluster.during(writer.cluster.ensure("/orders"));
  const orders = Array.from({ length: RECORD_COUNT }, (_, n) => order(n));
  for (let at = 0; at < RECORD_COUNT; at += 1000) await cluster.during(writer.cluster.append("/orders", orders.slice(at, at + 1000)));
  // The first restart uploads the records, and the second leaves none in memory.
  await cluster.start();
  const { core } = await cluster.start();
  const work = new WorkQueue({ monotonicMs: () => 0, soon: queueMicrotask });
  const { signal } = new AbortController();
  const search = new Search({ ...core, clock: cluster.clock, work, stopping: signal });
  using adopt = spyOn(Loan.prototype, "adopt");

  for (const given of [{ key: "k777" }, { text: "<777>" }, { header: ["trace=t777"] }, { where: [".n = 777"] }]) {
    const request = { terms: { header: [], where: [], ...given }, sinceMs: null, untilMs: null, matchesMax: 10 };
    const { matches, progress } = await cluster.during(search.find("/orders", request, undefined, signal));
    expect(matches.map(({ record }) => record)).toMatchObject([777, 3777, 6777].map((offset) => ({ offset, ...order(offset) })));
    expect(progress).toMatchObject({ searched: RECORD_COUNT, skipped: "where" in given ? RECORD_COUNT / 1000 : 0, next: null });
  }
  expect(adopt.mock.calls.filter(([block]) => block.length === 0).length).toBeGreaterThan(100);
}, 120_000);
