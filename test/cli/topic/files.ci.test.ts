/** The commands for the continuous export, and how `pico export` relates to it, against a real node. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../support/eventually.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pathOf, pico, succeed, url, write } = useFileCommands();

function rowsIn(directory: string) {
  const paths = readdirSync(pathOf(directory), { recursive: true, encoding: "utf8" }).filter((path) => path.endsWith(".jsonl"));
  const lines = paths.sort().flatMap((path) =>
    readFileSync(join(pathOf(directory), path), "utf8")
      .trimEnd()
      .split("\n"),
  );
  return lines.map((line) => JSON.parse(line));
}

test.each([
  ["stream", ""],
  ["partitioned", " --partitions 2"],
  ["elastic", " --segments 1..4"],
])("%s: create, describe, flush and set", async (name, shape) => {
  const location = `file://${pathOf(`data/files/${name}`)}`;
  await succeed(`create /${name} --content-type text/plain --files jsonl --files-interval 1h${shape}`);
  await succeed(`append /${name} --key k`, { input: "a\nb\n" });
  expect((await succeed(`topic flush /${name}`)).output).toBe(`${location}\n`);
  expect(rowsIn(`data/files/${name}`).map(({ value }) => value)).toEqual(["a", "b"]);
  expect((await succeed(`topic describe /${name}`)).output).toContain(
    `\nfiles=jsonl files-interval=1h files-written=1 files-lag=0\nfiles-location=${location}\n`,
  );
  const filesStatus = { location, fileCount: 1, lagRecords: 0, error: null };
  expect(JSON.parse((await succeed(`topic flush /${name} --json`)).output)).toEqual(filesStatus);
  const changed = await succeed(`topic set /${name} --files parquet --files-interval default --json`);
  expect(JSON.parse(changed.output)).toMatchObject({ files: "parquet", filesIntervalMs: 300_000, filesStatus });
  expect((await succeed(`topic set /${name} --files off`)).output).not.toContain("files");
  expect(await pico(`topic flush /${name}`)).toMatchObject({
    exitCode: 1,
    errors: `pico: /${name} has no files to flush; turn them on with pico topic set /${name} --files parquet --endpoint ${url()}\n`,
  });
});

test.each([1, 2])("with %d partitions, files for the default content type get a warning until the type is set", async (partitions) => {
  const name = `/untyped-${partitions}`;
  const remedy = `pico topic set ${name} --content-type application/json\n`;
  expect((await succeed(`create ${name} --partitions ${partitions} --files jsonl`)).errors).toEndWith(`${remedy}created=true\n`);
  expect((await succeed(`topic set ${name} --files jsonl`)).errors).toEndWith(remedy);
  await succeed(`append ${name} --key k`, { input: '{"n":1}\n' });
  expect((await succeed(`export ${name} -o untyped`)).errors).toContain(remedy);
  expect((await client().topic(name).flushFiles()).warning).toContain("binary data");
  const changed = await succeed(`topic set ${name} --content-type application/json --files jsonl`);
  expect(changed).toMatchObject({ errors: "", output: expect.stringContaining("\ncontent-type=application/json\n") });
  await succeed(`append ${name} --key k`, { input: '{"n":2}\n' });
  expect(await client().topic(name).flushFiles()).not.toHaveProperty("warning");
  expect(rowsIn(`data/files${name}`).map(({ value }) => value)).toEqual([null, { n: 2 }]);
  expect(await pico(`topic set ${name} --content-type text/plain`)).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("has the content type application/json"),
  });
});

test.each([
  ["--files csv", /csv.* use one of parquet, jsonl, iceberg, off/],
  ["--files-interval 1m", /1m.* add --files parquet/],
  ["--files jsonl --files-interval 60", /60.* from 1s to 24h/],
  ["--files jsonl --files-interval 999ms", /999ms.* from 1s to 24h/],
  ["--files jsonl --files-interval 25h", /25h.* from 1s to 24h/],
])("create %s fails and creates nothing", async (flags, message) => {
  expect(await pico(`create /invalid ${flags}`)).toMatchObject({ exitCode: 2, errors: expect.stringMatching(message) });
  await expect(client().stream("/invalid").head()).rejects.toMatchObject({ code: "not_found" });
});

test("a failing export shows in flush and describe, until its cause is gone", async () => {
  write("data/files/blocked", "a file where the directory should be");
  await succeed("create /blocked --files jsonl");
  await client().stream("/blocked").append("a");
  expect(await pico("topic flush /blocked")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("is failing") });
  expect((await succeed("topic describe /blocked")).output).toMatch(/files-lag=1\n.*\nfiles-error=.+\n$/);
  rmSync(pathOf("data/files/blocked"));
  await eventually("a flush succeeds", async () => (await pico("topic flush /blocked")).exitCode === 0, 100_000);
  expect((await succeed("topic describe /blocked")).output).not.toContain("files-error");
});

test("export refuses the server's files root, also through links, and accepts a directory next to it", async () => {
  await succeed("create /guarded --files jsonl");
  await client().stream("/guarded").append("a");
  await succeed("topic flush /guarded");
  symlinkSync(pathOf("data/files"), pathOf("link"));
  mkdirSync(pathOf("linked"));
  symlinkSync(pathOf("data/files/guarded"), pathOf("linked/guarded"));
  for (const output of ["data/files", "data/files/..new/deeper", "data/wal/../files/", "link/new", "linked"]) {
    expect(await pico(`export /guarded --format jsonl -o ${output}`)).toMatchObject({
      exitCode: 2,
      errors: expect.stringContaining(`the server writes its own files to ${pathOf("data/files")}`),
    });
  }
  expect([rowsIn("data/files/guarded").length, existsSync(pathOf("link/new"))]).toEqual([1, false]);
  expect((await succeed("export /guarded -o data/files-2")).errors).toBe("records=1 files=1 next=1\n");
});

test.each([1, 2])("with %d partitions, export fills the payload columns as the server does", async (partitions) => {
  const name = `videos-${partitions}`;
  const topic = client().topic(`/${name}`);
  await topic.create({ partitions, contentType: "video/mp4", files: "jsonl" });
  await topic.partition(0).appendPayload(new Blob(["a video"]));
  // A copy of a claim check is an ordinary body.
  await topic.partition(0).append((await topic.partition(0).read()).records.map(({ body }) => ({ body })));
  await succeed(`topic flush /${name}`);
  expect((await succeed(`export /${name} --format jsonl -o lake`)).errors).toContain("assumes the cluster id picomq");
  const rows = rowsIn(`lake/${name}`);
  expect(rows).toEqual(rowsIn(`data/files/${name}`));
  expect(rows.map(({ payload_size }) => payload_size)).toEqual([7, null]);
  expect(readFileSync(pathOf(`data/objects/${rows[0].payload_key}`), "utf8")).toBe("a video");
  expect((await succeed(`export /${name} --format jsonl -o other --cluster-id eu`)).errors).toStartWith("records=2 ");
  expect(rowsIn(`other/${name}`)[0].payload_key).toBe(rows[0].payload_key.replace("picomq/", "eu/"));
});

test("export refuses the files root of a table too, and import reads the table's files", async () => {
  await succeed("create /tabled --files iceberg");
  await succeed("append /tabled", { input: "a\n" });
  const directory = (await succeed("topic flush /tabled")).output.trim().slice("file://".length);
  expect((await pico("export /tabled -o data/files")).errors).toContain(`the server writes its own files to ${pathOf("data/files")},`);
  await succeed("create /untabled");
  expect((await succeed(`import /untabled ${directory}`)).errors).toBe("records=1 appended=1\n");
});
