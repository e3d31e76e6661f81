/** Other programs read the table of a single node through its catalog: as the guide says, and with a token after the node was killed. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { formatToken, generateToken } from "../../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { readColumns } from "../../../../src/services/export/formats/column-list.ts";
import { cleanEnvironment } from "../../../support/clean-environment.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { freePorts, NodeProcess } from "../../cluster/node-process.ts";
import { program } from "../../cluster/test-node.ts";
import { run } from "../files/python.ts";
import { installPyIceberg, installReader, READERS, readTable } from "./readers.ts";
import { ADDED_COLUMNS, bodyOf, COLUMNS, expectationsOf } from "./rows.ts";

const GUIDE = await Bun.file(join(import.meta.dir, "../../../../docs/guides/tables.md")).text();
const JOBS_GUIDE = await Bun.file(join(import.meta.dir, "../../../../docs/guides/finished-jobs.md")).text();
const BATCH_RECORDS = 100;
const START_MS_MAX = 120_000;

setDefaultTimeout(900_000);

/** Starts a node on `directory`, with new ports. It is killed when it is disposed of. */
async function startNode(directory: string, flags: readonly string[]) {
  const ports = await freePorts();
  const node = new NodeProcess({ program, ports, flags, dataDirectory: join(directory, "data"), logPath: join(directory, "log") });
  await node.ready(START_MS_MAX);
  return { url: `http://127.0.0.1:${ports.pico}`, [Symbol.asyncDispose]: async () => void (await node.kill()) };
}

/** Returns what the commands have written to stdout and stderr. */
async function runInShell(commands: string, directory: string, url: string): Promise<string> {
  writeFileSync(join(directory, "pico"), `#!/bin/sh\nexec "${program.join('" "')}" "$@"\n`, { mode: 0o755 });
  const env = { ...cleanEnvironment(), PATH: `${directory}:${process.env.PATH}`, PICO_ENDPOINT: url };
  const shell = Bun.spawn(["bash", "-ec", `exec 2>&1\n${commands}`], { env });
  const output = await shell.stdout.text();
  expect(await shell.exited, output).toBe(0);
  return output;
}

test("the guide leads from kcat to PyIceberg", async () => {
  await using folder = await makeTemporaryFolder();
  const kafka = `127.0.0.1:${await freePort()}`;
  await using node = await startNode(folder.path, ["--kafka-listen", kafka]);
  const blockOf = (guide: string, language: string): string =>
    (guide.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "")
      .replace("127.0.0.1:9092", kafka)
      .replace("http://127.0.0.1:4437", node.url);
  // The rest needs DuckDB's shell.
  const [commands = ""] = blockOf(GUIDE, "sh").split(/^duckdb/m);
  const output = await runInShell(commands, folder.path, node.url);
  const linesOf = (text: string): string[] => text.replaceAll(/\/[0-9a-f]{8}-\d+$/gm, "/ID").split("\n");
  const shown = linesOf(commands).flatMap((line) => (line.startsWith("#> ") ? [line.slice("#> ".length)] : []));
  expect(shown).toHaveLength(3);
  expect(linesOf(output.replaceAll(folder.path, "/srv/pico"))).toEqual(expect.arrayContaining(shown));
  // One process for both, because PyIceberg takes long to load.
  const script = blockOf(GUIDE, "python") + blockOf(GUIDE, "python follow");
  const rows = await run([await installPyIceberg(), "-c", script]);
  expect(rows.trimEnd().split("\n")).toEqual(script.match(/(?<=^#> ).*/gm) ?? []);
});

test("the guide to finished jobs leads from a kept job to DuckDB", async () => {
  await using folder = await makeTemporaryFolder();
  await using node = await startNode(folder.path, []);
  const blocks = Array.from(JOBS_GUIDE.matchAll(/^```sh\n(.*?)^```$/gms), ([, block = ""]) => block);
  const [runJob = "", searchKept = "", setUp = "", ...commands] = blocks;
  await runInShell(runJob, folder.path, node.url);
  const kept = await runInShell(searchKept, folder.path, node.url);
  await runInShell(setUp, folder.path, node.url);
  const stream = new PicoClient({ url: node.url }).topic("/orders/finished");
  const readJobs = () => Array.fromAsync(stream.records({ live: "off" }), (record) => record.json());
  await eventually("the four jobs are in the stream", async () => (await readJobs()).length === 4);
  const output = await runInShell(commands.join(""), folder.path, node.url);
  expect((kept + output).split("\n", 3).map((line) => `#> ${line.trim()}`)).toEqual(JOBS_GUIDE.match(/^#> .*/gm));

  // A job that dies again after a redrive has two records, but is one job.
  await runInShell("pico queue redrive orders; pico queue work orders --until-empty -- false", folder.path, node.url);
  await eventually("the second death is in the stream", async () => (await readJobs()).length === 5);
  await runInShell("pico topic flush /orders/finished", folder.path, node.url);
  const latest = new Map((await readJobs()).map((job) => [job.body.order, job]));

  const query = /^```sql\n(.*?)^```$/ms.exec(JOBS_GUIDE)?.[1]?.replace("http://127.0.0.1:4437", node.url) ?? "";
  const rows = await run(["env", "TZ=UTC", await installReader("duckdb"), join(import.meta.dir, "query_catalog.py"), query]);
  // The jobs may have run around midnight.
  const byDay = Map.groupBy(latest.values(), ({ endedAtMs }) => new Date(endedAtMs).toISOString().split("T")[0]);
  const expected = Array.from(byDay, ([day, jobs]) => ({
    day,
    jobs: jobs.length,
    failure_rate: jobs.filter(({ body }) => body.order === 4711).length / jobs.length,
    p95_ms: Math.max(...jobs.map(({ startedAtMs, endedAtMs }) => endedAtMs - startedAtMs)),
  }));
  expect(JSON.parse(rows)).toEqual(expected.sort((left, right) => String(left.day).localeCompare(String(right.day))));
});

describeOnMinio("with a token, after a kill", (minio) => {
  test.each(["bucket", "directory"])("a table in a %s has every record once", async (root) => {
    await using folder = await makeTemporaryFolder();
    const token = formatToken(generateToken("root", systemRandom));
    const flags = ["--auth", "required", "--auth-bootstrap-token", token, ...(root === "bucket" ? ["--storage", minio().uri()] : [])];
    const topicAt = (url: string) => new PicoClient({ url, token }).topic("/shop/Orders");
    let count = 0;
    const append = (url: string) =>
      topicAt(url).append(Array.from({ length: BATCH_RECORDS }, (_, at) => ({ key: `k${at}`, body: bodyOf(count++) })));
    {
      await using killed = await startNode(folder.path, flags);
      await topicAt(killed.url).create({ partitions: 2 });
      await topicAt(killed.url).updateSettings({ files: "iceberg", columns: readColumns(COLUMNS) });
      await append(killed.url);
      await topicAt(killed.url).flushFiles();
      await append(killed.url);
    }
    await using node = await startNode(folder.path, flags);
    const topic = topicAt(node.url);
    await topic.flushFiles();
    const [addedFrom, addedAtMs] = [count, Date.now()];
    await topic.updateSettings({ columns: readColumns(ADDED_COLUMNS), backfill: false });
    await topic.flushFiles();
    await append(node.url);
    await topic.flushFiles();

    const { filters, results } = expectationsOf(count, addedFrom, addedAtMs);
    const source = {
      catalog: `${node.url}/_sys/iceberg`,
      table: "shop.Orders",
      endpoint: root === "bucket" ? minio().endpoint : "",
      token,
    };
    for (const reader of READERS) expect([reader, await readTable(reader, source, filters)]).toEqual([reader, results]);
  });
});
