/** `pico export`, and `pico import` of its files, against a real node. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { StagedFiles } from "../../../src/cli/export/staged-files.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { AWKWARD_RECORDS } from "../../support/awkward-records.ts";
import { eventually } from "../../support/eventually.ts";
import { bodiesByKey, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(180_000);
const { client, pathOf, pico, recordsOf, succeed, write } = useFileCommands();

const linesOf = (text: string) => text.split("\n").slice(0, -1);
const keyed = (from: number, count: number) => Array.from({ length: count }, (_, at) => ({ key: `k${at % 7}`, body: `${from + at}` }));

/** Exports as JSON Lines into a new directory. Returns the bodies and the summary. */
async function exported(line: string) {
  const { output, errors } = await succeed(`export ${line} --format jsonl -o ${crypto.randomUUID()}`);
  const rows = linesOf(output).flatMap((path) => linesOf(readFileSync(pathOf(path), "utf8")).map((row) => JSON.parse(row)));
  return { values: rows.map(({ value }) => Number(value)), rows, summary: errors.trim() };
}

describe.each(["parquet", "jsonl"])("%s", (format) => {
  test.each(["application/json", "text/plain", "image/png"])("a stream of type %s is the same after export and import", async (type) => {
    const name = `/${format}/${type}`;
    await succeed(`create ${name} --content-type ${type}`);
    await client().stream(name).append(AWKWARD_RECORDS);
    const { output, errors } = await succeed(`export ${name} --format ${format} --output lake`);
    const directory = `lake/${name.slice(1).replaceAll("/", ".")}`;
    expect(output).toMatch(new RegExp(`^${directory}/date=\\d{4}-\\d\\d-\\d\\d/export-\\d+-0-0{20}\\.${format}\n$`));
    expect(errors).toBe(`records=${AWKWARD_RECORDS.length} files=1 next=${AWKWARD_RECORDS.length}\n`);
    await succeed(`create ${name}/copy`);
    await succeed(`import ${name}/copy ${directory}`);
    expect(await recordsOf(`${name}/copy`)).toEqual([...AWKWARD_RECORDS]);
  });

  test("each key keeps its order across splits and merges, however the files are named on the command line", async () => {
    const topic = client().topic(`/elastic-${format}`);
    await topic.create({ segments: { min: 1, max: 4 } });
    // The ids pass 10, so that the order of the names is not the order of the segments.
    for (let parent = 0; parent < 12; parent += 3) {
      await topic.append(keyed(100 * parent, 20));
      await topic.split(parent);
      await topic.append(keyed(100 * parent + 50, 20));
      await topic.merge(parent + 1, parent + 2);
    }
    const { output } = await succeed(`export ${topic.name} --format ${format} -o elastic`);
    await succeed(`create ${topic.name}/copy --partitions 3`);
    await succeed(`import ${topic.name}/copy ${linesOf(output).sort().join(" ")}`);
    expect(bodiesByKey(await recordsOf(`${topic.name}/copy`))).toEqual(bodiesByKey(await recordsOf(topic.name)));
  });
});

test("the range flags select records of a stream, and next= continues the export", async () => {
  const stream = client().stream("/range");
  await stream.create({ contentType: "text/plain" });
  const { timestampMs: firstMs } = await stream.append(keyed(0, 5));
  await eventually(() => Date.now() > (firstMs ?? 0));
  const { timestampMs } = await stream.append(keyed(5, 5));
  expect(await exported("/range --from 2 --before 4")).toMatchObject({ values: [2, 3], summary: "records=2 files=1 next=4" });
  expect(await exported("/range --last 2")).toMatchObject({ values: [8, 9], summary: "records=2 files=1 next=10" });
  expect(await exported(`/range --since ${timestampMs}`)).toMatchObject({ values: [5, 6, 7, 8, 9] });
  expect(await exported(`/range --until ${timestampMs}`)).toMatchObject({ values: [0, 1, 2, 3, 4], summary: "records=5 files=1 next=5" });
  expect(await exported("/range --from 10")).toMatchObject({ values: [], summary: "records=0 files=0 next=10" });
  await stream.trim(7);
  expect(await exported("/range")).toMatchObject({ values: [7, 8, 9] });
  expect(await pico("export /range --from 1")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("offset_gone") });
});

test("a topic is exported whole or by partition, and position= continues the export", async () => {
  const topic = client().topic("/parts");
  await topic.create({ partitions: 2, contentType: "text/plain" });
  await topic.append(keyed(0, 14));
  const first = await exported("/parts");
  expect(first.summary).toStartWith("records=14 files=2 position=");
  expect((await exported("/parts --partition 1")).rows).toEqual(first.rows.filter(({ segment }) => segment === 1));
  expect(await exported("/parts --until 1h")).toMatchObject({ values: [], summary: "records=0 files=0" });
  await topic.append(keyed(14, 1));
  expect(await exported(`/parts --position ${first.summary.split("position=")[1]}`)).toMatchObject({ values: [14] });
  for (const flag of ["--from", "--before"]) {
    expect(await pico(`export /parts ${flag} 3`)).toMatchObject({ exitCode: 2, errors: expect.stringContaining("add --partition") });
  }
});

test.each([
  ["/missing", 1, "there is no stream /missing"],
  ["/s --from 5 --before 3", 2, '--from "5" is above --before 3'],
  ["/s --since 1h --until 2h", 2, '--until "2h" is earlier than --since'],
  ["/s --format csv", 2, "use one of parquet, jsonl"],
  ["/s --protocol ds", 1, "use --protocol pico"],
])("export %s fails with the cause", async (words, exitCode, message) => {
  expect(await pico(`export ${words}`)).toEqual({ exitCode, output: "", errors: expect.stringContaining(message) });
});

test("an existing file is not overwritten, and a failed or interrupted export leaves nothing", async () => {
  await client().stream("/twice").create({ body: "first" });
  const path = pathOf((await succeed("export /twice -o twice")).output.trim());
  const before = readFileSync(path);
  await client().stream("/twice").append("second");
  expect(await pico("export /twice -o twice")).toEqual({
    exitCode: 1,
    output: "",
    errors: expect.stringContaining(`${path} already exists`),
  });
  expect([readFileSync(path), readdirSync(pathOf("twice"))]).toEqual([before, ["twice"]]);
  const interrupted = await pico("export /twice -o interrupted", { onStarted: (interrupt) => interrupt() });
  expect([interrupted.exitCode, existsSync(pathOf("interrupted"))]).toEqual([130, false]);
});

test("an output that is not a directory is named, with the remedy", async () => {
  await client().stream("/blocked").create({ body: "first" });
  write("blocked", "");
  const { exitCode, errors } = await pico("export /blocked -o blocked");
  expect([exitCode, errors]).toEqual([1, expect.stringMatching(/^pico: cannot write to .*blocked: .* choose another --output\n$/)]);
});

test("staged files stay hidden, and none appears if another process takes one of their names", async () => {
  const root = pathOf("race");
  await using winner = new StagedFiles(root, systemRandom);
  await using loser = new StagedFiles(root, systemRandom);
  for (const path of ["s/a", "s/b"]) await (await loser.create(path)).append(Buffer.from("loser"));
  await (await winner.create("s/b")).append(Buffer.from("winner"));
  expect(readdirSync(root).filter((name) => !name.startsWith("."))).toEqual([]);
  await winner.publish();
  await expect(loser.publish()).rejects.toThrow("already exists");
  expect([readdirSync(`${root}/s`), readFileSync(`${root}/s/b`, "utf8")]).toEqual([["b"], "winner"]);
});

test("a directory with the exports of several streams is not imported as one", async () => {
  for (const name of ["/one", "/two"]) {
    await client().stream(name).create({ body: name });
    await succeed(`export ${name} -o several`);
  }
  const message = "holds the exports of several streams, such as several/one and several/two";
  expect(await pico("import /one several")).toMatchObject({ exitCode: 2, errors: expect.stringContaining(message) });
});

test.each(["parquet", "jsonl"])("an export as %s warns if it overlaps an earlier one, but not if it adjoins it", async (format) => {
  const stream = client().stream(`/overlap-${format}`);
  await stream.create({ contentType: "text/plain" });
  await stream.append(keyed(0, 10));
  const errorsOf = async (range: string) => (await succeed(`export ${stream.name} --format ${format} -o overlap ${range}`)).errors;
  await errorsOf("--from 3 --before 5");
  expect(await errorsOf("--from 5 --before 8")).toStartWith("records=3");
  expect(await errorsOf("--from 7")).toMatch(/^pico: \S+05\.\w+ and \S+07\.\w+ have records in common/);
  expect(await errorsOf("--from 1 --before 4")).toMatch(/^pico: \S+01\.\w+ and \S+03\.\w+ have records in common/);
});

test("a URL as --output is refused instead of becoming a local directory", async () => {
  await client().stream("/remote").create();
  expect(await pico("export /remote -o s3://lake/orders")).toMatchObject({
    exitCode: 2,
    errors: expect.stringContaining("local directory"),
  });
  expect(existsSync(pathOf("s3:"))).toBe(false);
});

test("an export that continues the files of a replaced stream says so once", async () => {
  const fill = async (count: number) => {
    await client().stream("/replaced").create({ contentType: "text/plain" });
    await client().stream("/replaced").append(keyed(0, count));
  };
  const errorsOf = async (range: string) => (await succeed(`export /replaced --format jsonl -o replaced ${range}`)).errors;
  await fill(2);
  await errorsOf("--from 0");
  await succeed("delete /replaced");
  await fill(5);
  expect(await errorsOf("--from 2 --before 4")).toMatch(/another stream of that name.*--before 2/);
  expect(await errorsOf("--from 4")).toStartWith("records=1");
  expect(await errorsOf("--before 2")).toStartWith("records=2");
});
