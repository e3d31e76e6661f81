/** Random histories of a queue with very little room, in which each key's jobs must still run in the order that the settings promise. */
import { expect, spyOn, test } from "bun:test";
import { EntryTable } from "../../../../../src/services/queues/state/entries/entries.ts";
import { formatRef, JOB_HEADERS, refPrefixOf } from "../../../../../src/wire/jobs.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { SeededRandom } from "../../../../support/seeded-random.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { ack, receive } from "./stage.ts";

const KEYS = ["a", "b", "c"];
const SEEDS = [0, 1, 29];

interface WaitingJob {
  readonly key: string;
  readonly priority: number;
  readonly offset: number;
  readonly ref: string;
}

test.each(SEEDS)("each key's jobs run once and in order, with the seed %i", async (seed) => {
  await using cluster = new PayloadCluster();
  using deferring = spyOn(EntryTable.prototype, "defer");
  cluster.budgets = { ...cluster.budgets, queueEntries: 500 };
  const random = new SeededRandom(seed);
  const below = (count: number): number => Math.floor(random.fraction() * count);
  let node = (await cluster.start()).core;
  await settled(node.queues.create("jobs", { keyConcurrencyMax: 1 }));
  let isFair = false;
  let isLimited = true;
  let waiting: WaitingJob[] = [];

  async function send(count: number): Promise<void> {
    const onlyKey = below(2) === 0 ? KEYS[below(KEYS.length)] : undefined;
    const jobs = Array.from({ length: count }, () => ({
      key: onlyKey ?? KEYS[below(KEYS.length)],
      priority: below(4) === 0 ? below(3) : 0,
    }));
    const records = jobs.map(({ key, priority }) => ({
      key: Buffer.from(key),
      headers: [{ name: JOB_HEADERS.priority, value: Buffer.from(String(priority)) }],
      body: null,
    }));
    const sent = await settled(node.queues.send("jobs", records));
    for (const [at, job] of jobs.entries()) {
      const offset = sent.offset + at;
      waiting.push({ ...job, offset, ref: formatRef(refPrefixOf("jobs"), { segmentId: 0, offset, timestampMs: sent.timestampMs }) });
    }
  }

  async function work(): Promise<void> {
    // A fair queue can prefer only the jobs that it has read.
    const { outOfView = 0 } = await settled(node.queues.describe("jobs"));
    const jobs = await settled(receive(node, { max: 1 + below(40) }));
    for (const { record } of jobs) {
      const job = waiting.find(({ offset }) => offset === record.offset);
      const ofKey = waiting.filter(({ key }) => key === job.key);
      const highest = outOfView === 0 ? Math.max(...ofKey.map(({ priority }) => priority)) : job.priority;
      expect(job).toEqual(ofKey.find(({ priority }) => !isFair || priority === highest));
      waiting = waiting.filter((each) => each !== job);
    }
    await ack(node, jobs);
  }

  await send(600);
  for (let step = 0; step < 60; step++) {
    const choice = below(12);
    if (choice < 2 && waiting.length < 1500) await send(1 + below(200));
    else if (choice === 2) {
      isFair = !isFair;
      await settled(node.queues.update("jobs", { fair: isFair }));
    } else if (choice === 3) {
      const limits = { keyConcurrencyMax: [null, 1, 30][below(3)], keyRateMax: [null, 20][below(2)] };
      isLimited = limits.keyConcurrencyMax !== null || limits.keyRateMax !== null;
      await settled(node.queues.update("jobs", limits));
    } else if (choice === 4) node = (await cluster.start()).core;
    else if (choice === 5 && waiting.length > 0) {
      const [job] = waiting.splice(below(waiting.length), 1);
      expect(await settled(node.queues.jobs("jobs").change(job.ref, "cancel"))).toBe("ready");
    } else if (choice === 6 && (isFair || isLimited))
      await settled(node.queues.pauseKey("jobs", KEYS[below(KEYS.length)], 1 + below(2000)));
    else if (choice === 7) await cluster.clock.advance(1100);
    else await work();
    expect((await settled(node.queues.describe("jobs"))).ready).toBe(waiting.length);
  }
  await settled(node.queues.update("jobs", { keyConcurrencyMax: null, keyRateMax: null }));
  await cluster.clock.advance(2000);
  for (let left = waiting.length; left > 0; left = waiting.length) {
    await work();
    expect(waiting.length).toBeLessThan(left);
  }
  expect(deferring).toHaveBeenCalled();
});
