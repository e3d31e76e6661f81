/**
 * Three nodes keep an elastic topic with a retention of one second as a table, while it is split, merged and moved and they are killed.
 * Other programs then read it through the catalog. There is one fault of every kind, and more until `PICO_CHAOS_SECONDS` have passed.
 */
import { expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { PostgresCluster } from "../../cluster/postgres-cluster.ts";
import { FAULTS, NodeFaults } from "../../cluster/topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../../cluster/topics/operator.ts";
import { producerHeaders, settingsRequest, TopicRequests } from "../../cluster/topics/topic-requests.ts";
import { READERS, readTable } from "./readers.ts";
import { ADDED_COLUMNS, bodyOf, COLUMNS, expectationsOf } from "./rows.ts";

const NAME = "/shop/Orders";
const SECONDS = Number(process.env.PICO_CHAOS_SECONDS ?? 0);
const WAIT_MS_MAX = 180_000;
const BATCH_RECORDS = 20;

setDefaultTimeout(900_000 + SECONDS * 1000);

class Writer {
  count = 0;

  constructor(private readonly topic: TopicRequests) {}

  async append(): Promise<void> {
    const records = Array.from({ length: BATCH_RECORDS }, (_, at) => ({ key: `k${at}`, body: bodyOf(this.count + at) }));
    await this.topic.append(records, producerHeaders("writer", this.count / BATCH_RECORDS));
    this.count += BATCH_RECORDS;
  }

  async appendDuring(work: Promise<void>): Promise<void> {
    work.catch(() => {});
    while (Bun.peek.status(work) === "pending") await Promise.all([this.append(), Bun.sleep(50)]);
    await work;
  }
}

async function injectFaults(cluster: PostgresCluster, writer: Writer, random: SeededRandom): Promise<void> {
  const faults = new NodeFaults(cluster, random);
  const operator = new Operator(cluster, new SeededRandom(random.below(1_000_000)), { elastic: NAME });
  const endMs = performance.now() + SECONDS * 1000;
  try {
    for (let round = 0; round < FAULTS.length || performance.now() < endMs; round++) {
      const [{ count }, { reshapeCount }] = [writer, operator];
      const hasProgressed = async () => {
        await faults.restartFenced();
        return writer.count > count + 30 * BATCH_RECORDS && operator.reshapeCount > reshapeCount;
      };
      await eventually("appends and reshapes continue", hasProgressed, WAIT_MS_MAX);
      await faults.inject(FAULTS[round] ?? random.pick(FAULTS), 1 + random.below(cluster.nodes.length));
    }
  } finally {
    await operator.stop();
  }
  expect(operator.problems).toEqual([]);
  console.log(`${writer.count} records, ${operator.reshapeCount} reshapes, ${operator.moveCount} moves; ${[...faults.counts].join("; ")}`);
}

describeOnPostgres("the table", (server) => {
  describeOnMinio("of a cluster", (minio) => {
    test.each(["bucket", "directory"])("has every acknowledged record exactly once in a %s", async (root) => {
      await using directory = await makeTemporaryFolder();
      await using cluster = await PostgresCluster.start({
        metadata: server().url(await server().makeDatabase()),
        storage: minio().uri(`/${root}`),
        flagsOf: () => ["--wal-upload-interval-ms", "1000", ...(root === "bucket" ? [] : ["--files", directory.path])],
      });
      const ports = cluster.portsFrom(1);
      using topic = new TopicRequests(ports, NAME);
      const flush = () => topic.send({ method: "POST", path: `/_streams${NAME}?flush` }, 200);
      await topic.create({ "pico-segments": `1..${SEGMENTS_MAX}`, "pico-files": "iceberg", "pico-retention-ms": "1000" });
      await topic.send(settingsRequest(NAME, { filesIntervalMs: 1000, columns: COLUMNS }), 200);
      const writer = new Writer(topic);
      await writer.appendDuring(injectFaults(cluster, writer, new SeededRandom(Date.now() % 1_000_000)));
      await flush();
      const [addedFrom, addedAtMs] = [writer.count, Date.now()];
      await topic.send(settingsRequest(NAME, { columns: ADDED_COLUMNS, backfill: false }), 200);
      await flush();
      await writer.append();
      await flush();

      const { filters, results } = expectationsOf(writer.count, addedFrom, addedAtMs);
      const endpoint = root === "bucket" ? minio().endpoint : "";
      const source = { catalog: `http://127.0.0.1:${ports[1]}/_sys/iceberg`, table: "shop.Orders", endpoint };
      for (const reader of READERS) expect([reader, await readTable(reader, source, filters)]).toEqual([reader, results]);
    });
  });
});
