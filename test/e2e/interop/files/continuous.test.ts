/**
 * Three nodes export an elastic topic with a retention of one second, while it is split, merged and moved and they are killed. Each run
 * has every kind of kill once. With `PICO_CHAOS_SECONDS`, it goes on for that long, with pauses and graceful restarts too.
 */
import { beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN, inLongRun } from "../../../support/long-run.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { LIGHT_LOAD_PAUSE_MS } from "../../cluster/cluster-load.ts";
import { PostgresCluster } from "../../cluster/postgres-cluster.ts";
import { FAULTS, type Fault, NodeFaults } from "../../cluster/topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../../cluster/topics/operator.ts";
import { TopicLoad } from "../../cluster/topics/topic-load.ts";
import { settingsRequest, TopicRequests } from "../../cluster/topics/topic-requests.ts";
import { installPackages, runScript } from "./python.ts";

const NAME = "/Orders";
const SECONDS = Number(process.env.PICO_CHAOS_SECONDS ?? 0);
const WAIT_MS_MAX = 180_000;
const PACE = IS_LONG_RUN ? {} : { pauseMs: LIGHT_LOAD_PAUSE_MS };
const KILLS: readonly Fault[] = ["kill -9", "kill -9 until fenced"];

setDefaultTimeout(480_000 + SECONDS * 1000);
beforeAll(installPackages);

async function injectFaults(cluster: PostgresCluster, load: TopicLoad, operator: Operator, random: SeededRandom): Promise<NodeFaults> {
  const faults = new NodeFaults(cluster, random);
  const endMs = performance.now() + SECONDS * 1000;
  for (let round = 0; round < KILLS.length || performance.now() < endMs; round++) {
    const sinceMs = performance.now() + 1500;
    const { reshapeCount } = operator;
    const hasProgressed = async () => {
      expect([...load.problems, ...operator.problems]).toEqual([]);
      await faults.restartFenced();
      return load.isAcknowledgedSince(sinceMs) && operator.reshapeCount > reshapeCount;
    };
    await eventually("appends and reshapes continue", hasProgressed, WAIT_MS_MAX);
    await faults.inject(KILLS[round] ?? random.pick(FAULTS), 1 + random.below(cluster.nodes.length));
  }
  return faults;
}

describeOnPostgres("the continuous export", (server) => {
  describeOnMinio("of a cluster", (minio) => {
    test.each(["bucket", ...inLongRun("directory")])("has every acknowledged record exactly once in a %s", async (root) => {
      const seed = Date.now() % 1_000_000;
      await using directory = await makeTemporaryFolder();
      await using cluster = await PostgresCluster.start({
        metadata: server().url(await server().makeDatabase()),
        storage: minio().uri(`/${root}`),
        flagsOf: () => ["--wal-upload-interval-ms", "1000", ...(root === "bucket" ? [] : ["--files", directory.path])],
      });
      const ports = cluster.portsFrom(1);
      using topic = new TopicRequests(ports, NAME);
      await topic.create({ "pico-segments": `1..${SEGMENTS_MAX}`, "pico-files": "parquet", "pico-retention-ms": "1000" });
      await topic.send(settingsRequest(NAME, { filesIntervalMs: 2000 }), 200);
      const load = new TopicLoad({ ports, name: NAME, httpProducers: 3, isGrowing: false, hasReaders: false, seed, ...PACE });
      const operator = new Operator(cluster, new SeededRandom(seed + 1), { elastic: NAME });
      const faults = await injectFaults(cluster, load, operator, new SeededRandom(seed + 2)).finally(async () => {
        await operator.stop();
        await load.stop();
      });
      expect([...load.problems, ...operator.problems]).toEqual([]);

      const flushed = await topic.send({ method: "POST", path: `/_streams${NAME}?flush` }, 200);
      const { location } = JSON.parse(flushed.body.toString()).filesStatus;
      const { endpoint, environment } = minio();
      const found = await runScript("count_keys.py", location, endpoint, environment.AWS_ACCESS_KEY_ID, environment.AWS_SECRET_ACCESS_KEY);
      const expected = Object.fromEntries(Array.from(load.ledger.snapshot(), ([key, count]) => [key, [count, count, count]]));
      const work = `${load.ledger.acknowledgedCount} records, ${operator.reshapeCount} reshapes, ${operator.moveCount} moves`;
      console.log(`seed ${seed}: ${work}; ${[...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ")}`);
      expect(JSON.parse(found)).toEqual({ pyarrow: expected, duckdb: expected });
    });
  });
});
