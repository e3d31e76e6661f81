/** The commands that write, read and list streams. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { sendAll } from "../../lib/bulk.ts";
import { tallyOf } from "../events.ts";
import type { Cost, Row, Work } from "../row.ts";
import type { Trial } from "../trial.ts";
import { EVENT_COUNT, KCAT_CONSUME, KCAT_PRODUCE, PICO_READ, RARE_CENTS } from "./floors.ts";

const OF_EVENTS = { unit: "event", size: EVENT_COUNT, measure: "client µs" } as const;
const COMMENT_COUNT = 1000;

const CSV_IMPORT: Work = {
  name: "pico import: CSV",
  size: EVENT_COUNT,
  run: async (trial) => measureImport(trial, await trial.file("csv")),
};

const DUCKDB_EXPORT: Work = {
  name: "DuckDB, JSON Lines to Parquet",
  size: EVENT_COUNT,
  async run(trial) {
    const output = trial.project.path(`${trial.name}.parquet`);
    const { cpuSeconds } = await trial.runTask("Python", "with_duckdb", "export", { output });
    await checkParquet(trial, output);
    return { units: trial.size, clientSeconds: cpuSeconds, serverSeconds: 0, requests: 0 };
  },
};

const DUCKDB_SEARCH: Work = {
  name: "DuckDB, a filter on JSON Lines",
  size: EVENT_COUNT,
  run: (trial) => trial.measureTask("Python", "with_duckdb", "search"),
};

export const STREAM_COMMAND_ROWS: readonly Row[] = [
  { ...CSV_IMPORT, ...OF_EVENTS, floor: duckDbToJson("csv") },
  {
    name: "pico import: Parquet",
    ...OF_EVENTS,
    floor: duckDbToJson("parquet"),
    run: async (trial) => measureImport(trial, await trial.file("parquet")),
  },
  { name: "pico import: JSON Lines", ...OF_EVENTS, floor: KCAT_PRODUCE, run: async (trial) => measureImport(trial, await trial.file()) },
  {
    name: "pico import: CSV after comments",
    ...OF_EVENTS,
    floor: CSV_IMPORT,
    needs: "keyField",
    async run(trial) {
      const path = trial.project.path(`${trial.name}.csv`);
      await Bun.write(path, "# exported from the shop\n".repeat(COMMENT_COUNT) + (await Bun.file(await trial.file("csv")).text()));
      return measureImport(trial, path);
    },
  },
  { name: "pico append", ...OF_EVENTS, floor: KCAT_PRODUCE, run: (trial) => measureAppend(trial, []) },
  {
    name: "pico append with an optional key and a time field",
    ...OF_EVENTS,
    floor: KCAT_PRODUCE,
    needs: "keyField",
    run: (trial) => measureAppend(trial, ["--key-field", "coupon?", "--event-time-field", "at"]),
  },
  { ...PICO_READ, ...OF_EVENTS, floor: KCAT_CONSUME },
  {
    name: "pico read --where",
    ...OF_EVENTS,
    measure: "client and server µs",
    floor: DUCKDB_SEARCH,
    async run(trial) {
      await trial.fillStream();
      const cost = await trial.measurePico(["read", trial.name, "--where", `.cents > ${RARE_CENTS}`]);
      assert.equal((await trial.project.outputLines()).length, trial.events.filter(({ cents }) => cents > RARE_CENTS).length);
      return cost;
    },
  },
  {
    name: "pico export: Parquet",
    ...OF_EVENTS,
    floor: DUCKDB_EXPORT,
    async run(trial) {
      await trial.fillStream();
      const cost = await trial.measurePico(["export", trial.name, "--output", "lake"]);
      await checkParquet(trial, `lake/${trial.name}/**/*.parquet`);
      return cost;
    },
  },
  {
    name: "pico export: JSON Lines",
    ...OF_EVENTS,
    floor: KCAT_CONSUME,
    async run(trial) {
      await trial.fillStream();
      const lake = trial.project.path("lake");
      const cost = await trial.measurePico(["export", trial.name, "--format", "jsonl", "--output", lake]);
      const files = [...new Bun.Glob("**/*.jsonl").scanSync({ cwd: join(lake, trial.name), absolute: true })];
      const rows = files.flatMap((file) => readFileSync(file, "utf8").trimEnd().split("\n"));
      trial.check(tallyOf(rows.map((row) => JSON.parse(row).value)));
      return cost;
    },
  },
  {
    name: "pico ls",
    unit: "stream",
    size: 20_000,
    measure: "client and server µs",
    floor: PICO_READ,
    async run(trial) {
      await createStreams(trial);
      const cost = await trial.measurePico(["ls", `/${trial.name}/`]);
      assert.equal((await trial.project.outputLines()).length, trial.size);
      return cost;
    },
  },
];

/** Creates a stream for each event, below the trial's name. */
export async function createStreams(trial: Trial): Promise<void> {
  await sendAll(Number(new URL(trial.node.url()).port), trial.size, (at) => {
    return `PUT /${trial.name}/${trial.events[at]?.id} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`;
  });
}

function duckDbToJson(format: "csv" | "parquet"): Work {
  return {
    name: `DuckDB, ${format === "csv" ? "CSV" : "Parquet"} to JSON`,
    size: EVENT_COUNT,
    run: async (trial) => trial.measureTask("Python", "with_duckdb", "to_json", { source: await trial.file(format) }),
  };
}

async function measureImport(trial: Trial, path: string): Promise<Cost> {
  await trial.createStream();
  const cost = await trial.measurePico(["import", trial.name, path]);
  await trial.checkStored();
  return cost;
}

async function measureAppend(trial: Trial, flags: readonly string[]): Promise<Cost> {
  await trial.createStream();
  const cost = await trial.measurePico(["append", trial.name, ...flags], await trial.file());
  await trial.checkStored();
  return cost;
}

async function checkParquet(trial: Trial, source: string): Promise<void> {
  const { count, cents } = await trial.runTask("Python", "with_duckdb", "count_exported", { source });
  trial.check({ count, cents });
}
