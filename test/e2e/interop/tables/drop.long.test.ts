/** Each node of a cluster in turn drops a topic's table while it gets rows. The table that is started afterwards has every record once. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import type { StoredTable } from "../../../../src/wire/tables.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { PostgresCluster } from "../../cluster/postgres-cluster.ts";
import { READERS, readTable } from "./readers.ts";

const WAIT_MS_MAX = 180_000;

setDefaultTimeout(900_000);

async function listTables(url: string): Promise<StoredTable[]> {
  return (await (await fetch(`${url}/_sys/tables/orders`)).json()).tables;
}

describeOnPostgres("a table", (server) => {
  describeOnMinio("of a cluster", (minio) => {
    test.each(["bucket", "directory"])("is dropped from a %s, and started again", async (root) => {
      await using directory = await makeTemporaryFolder();
      await using cluster = await PostgresCluster.start({
        metadata: server().url(await server().makeDatabase()),
        storage: minio().uri(`/drop-${root}`),
        flagsOf: () => (root === "bucket" ? [] : ["--files", directory.path]),
      });
      const urls = cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`);
      const [firstUrl = ""] = urls;
      const topic = new PicoClient({ url: firstUrl }).topic("/orders");
      await topic.create({ partitions: 3, contentType: "application/json" });
      let count = 0;
      const appendDuring = async <Result>(work: Promise<Result>): Promise<Result> => {
        do await topic.append({ key: `k${count}`, body: JSON.stringify({ n: count++ }) });
        while (Bun.peek.status(work) === "pending");
        return work;
      };
      const startTable = () => topic.updateSettings({ files: "iceberg", filesIntervalMs: 1000, columns: [{ name: "n", type: "long" }] });

      for (const url of urls) {
        await startTable();
        await appendDuring(topic.flushFiles());
        const table = (await listTables(url)).find(({ state }) => state === "current");
        const flushing = topic.flushFiles().catch(() => {});
        const response = await appendDuring(fetch(`${url}/_sys/tables/orders?id=${table?.id}`, { method: "DELETE" }));
        expect(await response.json()).toMatchObject({ files: "deleted" });
        await flushing;
      }
      await startTable();
      await topic.flushFiles();
      await eventually("only the new table has files", async () => (await listTables(firstUrl)).length === 1, WAIT_MS_MAX);

      const source = { catalog: `${firstUrl}/_sys/iceberg`, table: "default.orders", endpoint: root === "bucket" ? minio().endpoint : "" };
      const expected = [[count, count, (count * (count - 1)) / 2]];
      for (const reader of READERS) expect([reader, await readTable(reader, source, [["n", ">=", 0]])]).toEqual([reader, expected]);
    });
  });
});
