/** The rows of outputs and steps that a queue keeps for long. */
import { randomBytes } from "node:crypto";
import type { QueueHandler, QueueSettingsInput } from "../../../src/client/index.ts";
import { UPKEEP_MS } from "../../../src/services/queues/coordinator/upkeep.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { awaitQuietBucket, inBatches, inTurn, range, scatter } from "../work.ts";

const DAY_MS = 86_400_000;
/** No lease expires, however slow the machine is. */
const LEASE_MS = 3_600_000;
const VALUE_BYTES = 2000;
const LARGE_RESULT_BYTES = 32_000;
/** Each read is in another block of offsets, so that none finds its packs in a cache. */
const COLD_READS_MAX = 20;
const BLOCK_OFFSETS = 128;
/** The values of this many jobs are more than a queue keeps in its state. */
const CHECK_OF_FAILURES = { size: 5000, limits: { streams: 0.002, commands: 0.05 } };

export const JOB_STREAM_ROWS: readonly Row[] = [
  {
    name: "dead jobs",
    unit: "job with a report of 2 KB",
    size: 1000,
    run: (trial, jobs) => measureFailures(trial, jobs, { attemptsMax: 1 }, (message) => message.report(randomText(VALUE_BYTES))),
    check: CHECK_OF_FAILURES,
  },
  {
    name: "dead workflows",
    unit: "job with a step of 2 KB",
    size: 1000,
    run: (trial, jobs) => measureFailures(trial, jobs, { attemptsMax: 1 }, (message) => message.step("a", () => randomText(VALUE_BYTES))),
    check: CHECK_OF_FAILURES,
  },
  {
    name: "long retries",
    unit: "job with a report of 2 KB",
    size: 1000,
    run(trial, jobs) {
      const settings = { backoffMs: DAY_MS / 2, backoffMaxMs: DAY_MS / 2 };
      return measureFailures(trial, jobs, settings, (message) => message.report(randomText(VALUE_BYTES)));
    },
  },
  {
    name: "large results",
    unit: "cold read of 32 KB",
    size: 256,
    run: measureColdReads,
    // A read takes two packs. The first ones also open their stream, and fetch the indexes of its objects.
    check: { size: 512, limits: { gets: 5, fetchedBytes: 700_000 } },
  },
];

/** Each job runs `begin`, and then fails. */
async function measureFailures(trial: Trial, count: number, settings: QueueSettingsInput, begin: QueueHandler): Promise<void> {
  const queue = trial.client.queue("jobs");
  await queue.create({ leaseMs: LEASE_MS, ...settings });
  await inBatches(count, (indexes) => Promise.all(indexes.map((index) => queue.send(index, { output: true }))));
  await trial.measure(async () => {
    const stopping = new AbortController();
    let begunCount = 0;
    const fail: QueueHandler = async (message) => {
      await begin(message);
      if (++begunCount === count) stopping.abort();
      throw new Error("the service is down");
    };
    await queue.work(fail, { concurrency: 200, onError: () => {}, signal: stopping.signal });
    return count;
  });
}

/** The jobs of each receive end in a scattered order. */
async function measureColdReads(trial: Trial, count: number): Promise<void> {
  const queue = trial.client.queue<number>("jobs");
  await queue.create({ leaseMs: LEASE_MS });
  const refs = await Promise.all(range(count).map((index) => queue.send(index, { output: true })));
  const finish: QueueHandler<number> = async (message) => {
    await Bun.sleep(scatter(message.json(), 50));
    return randomText(LARGE_RESULT_BYTES);
  };
  await queue.work(finish, { concurrency: 64, untilEmpty: true });
  await Bun.sleep(UPKEEP_MS + 1000);
  await trial.node.restart();
  await queue.describe();
  await awaitQuietBucket(trial);
  const blockCount = Math.ceil(count / BLOCK_OFFSETS);
  const read = (index: number): Promise<unknown> => queue.job(refs[BLOCK_OFFSETS * scatter(index, blockCount)] ?? "").result();
  await trial.measure(() => inTurn(Math.min(COLD_READS_MAX, blockCount), read));
}

function randomText(length: number): string {
  return randomBytes(length).toString("base64").slice(0, length);
}
