/**
 * Runs a schedule of one second on three nodes with a real Postgres and MinIO, and kills its coordinator ten times. In every other round
 * the node stays down until the others have taken over. After a kill, only the source is read until the ticks have resumed.
 *
 *   bun test/e2e/cluster/queues/schedule-kills.ts [--seed N]
 */
import { parseArgs } from "node:util";
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import { NodeFaults } from "../topics/node-faults.ts";

const KILLS = 10;
const PROGRESS_MS_MAX = 120_000;
/** A kill comes within this time after a tick, so that it may fall between the tick's writes. */
const KILL_WINDOW_MS = 60;

process.exit(await runChaos({ title: "schedule kills:", flags: parseArgs({ options: CHAOS_FLAGS }).values }, run));

async function run({ cluster, verdicts, seed }: ChaosRun): Promise<void> {
  const random = new SeededRandom(seed);
  const faults = new NodeFaults(cluster, random);
  const url = `http://127.0.0.1:${cluster.portsFrom(1)[0]}`;
  const queue = new PicoClient({ url, retry: { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX } }).queue("ticks");
  await queue.create({ trim: false });
  const created = await fetch(`${url}/_sys/queues/ticks/schedules/second`, { method: "PUT", body: '{"everyMs":1000,"body":"tick"}' });
  const [firstMs = 0] = ((await created.json()) as { nextTimesMs: number[] }).nextTimesMs;
  let ticks: number[] = [];
  for (let round = 0; round < KILLS; round++) {
    const { nodeId } = await queue.describe();
    await Bun.sleep(1000 - ((Date.now() - firstMs) % 1000) + random.below(KILL_WINDOW_MS));
    await faults.inject(round % 2 === 0 ? "kill -9" : "kill -9 until fenced", nodeId);
    const restartedMs = Date.now();
    const hasResumed = async () => {
      await Bun.sleep(200).then(() => faults.restartFenced());
      const text = await fetch(`${url}/ticks?seq=0&count=10000`).then((response) => response.text(), String);
      ticks = Array.from(text.matchAll(/"pico-scheduled-at","value":"(\d+)"/g), ([, time]) => Number(time));
      return ticks.some((ms) => ms > restartedMs);
    };
    await eventually("the ticks resume", hasResumed, PROGRESS_MS_MAX);
  }
  console.log(`${ticks.length} ticks in ${Math.round((Date.now() - firstMs) / 1000)} s`);
  const wrong = ticks.filter((ms, at) => ms <= (ticks[at - 1] ?? 0) || (ms - firstMs) % 1000 !== 0);
  verdicts.judge("the source has no tick twice, out of order or off its second", wrong.map(String));
}
