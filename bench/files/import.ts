/**
 * Measures the CPU time of `pico import` for varied events of about 300 B, in files that DuckDB has written with its defaults.
 *
 *   bun bench/files/import.ts [--baseline CHECKOUT] [--formats parquet,csv,jsonl] [--rows 300000] [--rounds 3] [EXECUTABLE]
 *
 * The executable is `dist/pico` by default. All imports go to one node of it, and must store the same bytes. Ratios are to the first row,
 * which is the baseline if there is one. The first run installs DuckDB.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type PicoStream } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { installPython } from "../../test/e2e/interop/files/python.ts";
import { EventSource } from "../breadth/events.ts";
import { compare, type Figures } from "../chats/rounds.ts";
import { Servers } from "../chats/servers.ts";
import { BASELINE_OPTIONS, baselineOf, compiledBuildOf, THIS_CHECKOUT } from "../lib/checkouts.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";

const CONVERT = "import duckdb, sys; duckdb.execute(f\"COPY (FROM read_json('{sys.argv[1]}')) TO '{sys.argv[2]}'\")";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    ...BASELINE_OPTIONS,
    formats: { type: "string", default: "parquet" },
    rows: { type: "string", default: "300000" },
    rounds: { type: "string", default: "3" },
  },
});
const rowCount = Number(values.rows);
const executable = positionals[0] ?? compiledBuildOf(THIS_CHECKOUT).executable;
const baseline = baselineOf(values);

await using resources = new AsyncDisposableStack();
const directory = resources.adopt(makeTempDirectory(), removeDirectory);
const url = String((await resources.use(new Servers()).startPico(executable)).pico);
const client = new PicoClient({ url });
/** By file, and then by program. */
const storedHashes = new Map<string, Map<string, string>>();
let streamCount = 0;

async function writeFile(format: string): Promise<string> {
  const source = join(directory, "events.jsonl");
  const events = new EventSource(1).first(rowCount);
  await Bun.write(source, events.map((event) => `${JSON.stringify(event)}\n`).join(""));
  if (format === "jsonl") return source;
  const path = join(directory, `events.${format}`);
  const python = await installPython("files-python", join(THIS_CHECKOUT, "test/e2e/interop/files/requirements.txt"));
  await Bun.$`${python} -c ${CONVERT} ${source} ${path}`.quiet();
  return path;
}

async function measure(program: string, path: string): Promise<Figures> {
  const stream = client.stream(`/import-${streamCount++}`);
  await stream.create({ contentType: "application/json" });
  const child = Bun.spawn([program, "import", stream.name, path, "--endpoint", url], { stdout: "ignore", stderr: "pipe" });
  const [exitCode, notes] = await Promise.all([child.exited, child.stderr.text()]);
  const usage = child.resourceUsage();
  assert(exitCode === 0 && usage !== undefined, `the import has failed: ${notes}`);
  await checkStored(stream, program, path);
  await stream.delete();
  return { "µs a row": Number(usage.cpuTime.total) / rowCount, "peak MiB": usage.maxRSS / MIB };
}

/** Reads only the first import of each file by each program. */
async function checkStored(stream: PicoStream, program: string, path: string): Promise<void> {
  const hashes = storedHashes.get(path) ?? new Map<string, string>();
  storedHashes.set(path, hashes);
  if (hashes.has(program)) return;
  const hasher = new Bun.CryptoHasher("sha256");
  for await (const { records } of stream.follow({ live: "off" })) for (const { body } of records) hasher.update(body ?? "");
  hashes.set(program, hasher.digest("hex"));
  assert.equal(new Set(hashes.values()).size, 1, "the programs have stored different bytes");
}

const programs = baseline === null ? [executable] : [baseline.executable, executable];
for (const format of values.formats.split(",")) {
  const path = await writeFile(format);
  const contenders = programs.map((program) => ({ label: program, measure: () => measure(program, path) }));
  await compare(format, contenders, { count: Number(values.rounds), warmUpCount: 0 });
}
