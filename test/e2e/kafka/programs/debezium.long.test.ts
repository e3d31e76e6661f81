/** Kafka Connect in distributed mode, with Debezium on a real Postgres. `PICO_TEST_SCALE` multiplies the number of rows. */
import { expect, test } from "bun:test";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { POSTGRES_DATABASE, POSTGRES_PASSWORD, POSTGRES_USER, startPostgres } from "../../../../scripts/postgres.ts";
import { jarsOf, kafkaJars, LOGGER } from "../../../api/kafka/support/jars.ts";
import { configsOf, Harness, latestValues, readTopic } from "./harness.ts";

const ROWS = 200 * Number(process.env.PICO_TEST_SCALE ?? 1);
const TOPIC = "shop.public.orders";

test("a table is captured across a kill of the node, and a new worker resumes from the compacted topics", async () => {
  const jars = [await kafkaJars(), await jarsOf("logger", [LOGGER])];
  const plugin = await jarsOf("debezium", ["io.debezium:debezium-connector-postgres:3.7.1.Final"]);
  await using cleanup = new AsyncDisposableStack();
  const postgres = cleanup.adopt(await startPostgres(null, ["wal_level=logical"]), (server) => server.stop());
  const sql = cleanup.adopt(postgres.client(), (client) => client.end());
  const harness = cleanup.use(await Harness.start());
  await sql`CREATE TABLE orders (id integer PRIMARY KEY, version integer NOT NULL)`;
  await sql`INSERT INTO orders SELECT id, 0 FROM generate_series(1, ${ROWS}::integer) id`;

  const url = `http://127.0.0.1:${await freePort()}`;
  await cp(plugin, join(harness.directory, "plugins/debezium"), { recursive: true });
  const properties = await harness.writeProperties("worker.properties", {
    "bootstrap.servers": harness.address,
    "group.id": "connect",
    listeners: url,
    "plugin.path": join(harness.directory, "plugins"),
    ...Object.fromEntries(["key", "value"].map((part) => [`${part}.converter`, "org.apache.kafka.connect.json.JsonConverter"])),
    ...Object.fromEntries(["config", "offset", "status"].map((kind) => [`${kind}.storage.topic`, `connect-${kind}`])),
    // These two only save time.
    "plugin.discovery": "service_load",
    "offset.flush.interval.ms": 500,
  });
  const startWorker = () => harness.java(jars, "org.apache.kafka.connect.cli.ConnectDistributed", properties);
  const worker = startWorker();
  const body = JSON.stringify({
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "plugin.name": "pgoutput",
    "database.hostname": "127.0.0.1",
    "database.port": postgres.port,
    "database.user": POSTGRES_USER,
    "database.password": POSTGRES_PASSWORD,
    "database.dbname": POSTGRES_DATABASE,
    "topic.prefix": "shop",
    "topic.creation.default.partitions": 3,
    "topic.creation.default.replication.factor": -1,
    "topic.creation.default.cleanup.policy": "compact",
  });
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body };
  await harness.until("the connector is created", async () => (await fetch(`${url}/connectors/shop/config`, request)).ok);

  const change = async (round: number) => {
    await sql`UPDATE orders SET version = ${round} WHERE id % 2 = ${round % 2}`;
    await sql`DELETE FROM orders WHERE id % 10 = ${round}`;
    await sql`INSERT INTO orders VALUES (${ROWS + round}, ${round})`;
  };
  const latestEvents = async () =>
    Object.values(latestValues(await readTopic(harness.address, TOPIC))).map((value) => JSON.parse(value).payload);
  const awaitTable = (when: string) =>
    harness.until(`the topic has the table ${when}`, async () => {
      const rows = (await latestEvents()).map(({ after }) => after).sort((left, right) => left.id - right.id);
      return Bun.deepEquals(rows, [...(await sql`SELECT id, version FROM orders ORDER BY id`)]);
    });
  await awaitTable("as of the snapshot");
  await change(1);
  await harness.crash(() => change(2).then(() => Bun.sleep(1000)));
  await change(3);
  await awaitTable("after the kill");
  expect(await configsOf(harness.port, "connect-offset")).toMatchObject({ "cleanup.policy": "compact" });

  await worker.stop("SIGTERM");
  await harness.awaitCompaction([TOPIC, "connect-status"]);
  await harness.crash(() => change(4));
  startWorker();
  await awaitTable("with the new worker");
  // A worker that had lost its offsets would have taken another snapshot, whose events have the operation `r`.
  expect(new Set((await latestEvents()).map(({ op }) => op))).toEqual(new Set(["c", "u"]));
  expect(await (await fetch(`${url}/connectors/shop/status`)).json()).toMatchObject({ tasks: [{ state: "RUNNING" }] });
}, 900_000);
