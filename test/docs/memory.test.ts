import { expect, test } from "bun:test";
import { budgetsFor, type MemoryBudgets } from "../../src/domain/memory/memory-budgets.ts";
import { boundsOf } from "../../src/domain/memory/memory-level.ts";
import { MIB } from "../../src/lib/units.ts";

const ROWS: Record<string, Exclude<keyof MemoryBudgets, "scarceBytes">> = {
  "a request body": "requestBytes",
  "a request body, with the WAL in Postgres": "postgresRequestBytes",
  "a Kafka Produce request": "kafkaProduceBytes",
  "request bodies in progress": "requestBodiesBytes",
  "records that wait for an upload": "backlogBytes",
  "an upload": "uploadBytes",
  "a data object": "objectBytes",
  "the cache of recent records": "logCacheBytes",
  "the cache of data objects": "blockCacheBytes",
  "the records of jobs that all queues read, deliver or cache": "queueRecordsBytes",
  "an exported file": "fileBytes",
  "a [row of a table](tables.md#large-records) or of a Parquet file": "rowBytesMax",
  "the [wakes](#wakes) that are being delivered": "wakesBytes",
  "remembered [producers](#producers)": "producersBytesMax",
};

const COUNTS: typeof ROWS = {
  "ids of the unfinished jobs of all queues": "queueUnfinishedIds",
  "ids of ended jobs that a queue remembers": "queueIds",
  "jobs of a queue that are leased, or wait for a worker or their key": "queueEntries",
  "jobs of a queue that sleep or wait for a retry": "queueSleepers",
  "payloads that pass through a node together": "payloadTransfers",
};

test("the page on memory has the sizes of the budgets", async () => {
  const page = await Bun.file(new URL("../../docs/reference/memory.md", import.meta.url)).text();
  for (const [row, name] of Object.entries(ROWS)) {
    const sizes = [256, 512, 2048].map((limitMib) => budgetsFor(limitMib * MIB)[name] / MIB);
    expect(page).toContain(`| ${row} | ${sizes.join(" | ")} |`);
  }
  for (const level of ["short", "full"] as const) {
    const starts = [256, 512, 2048].map((limitMib) => `${(boundsOf(level, limitMib * MIB).beginBytes / MIB).toLocaleString("en-US")} MiB`);
    expect(page).toContain(`| \`${level}\` | ${starts.join(" | ")} |`);
  }
  for (const [row, name] of Object.entries(COUNTS)) {
    const counts = [256, 512, 2048].map((limitMib) => budgetsFor(limitMib * MIB)[name].toLocaleString("en-US"));
    expect(page).toContain(`| ${row} | ${counts.join(" | ")} |`);
  }
});
