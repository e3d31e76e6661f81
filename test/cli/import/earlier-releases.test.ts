/** A file that this release reads differently is not stored twice in a stream that an earlier release has imported into. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { Batcher } from "../../../src/cli/import/batches.ts";
import { textOf, useFileCommands } from "../file-commands.ts";
import { exportedRow, linesOf } from "./exported-rows.ts";

setDefaultTimeout(120_000);
const { client, pico, recordsOf, succeed, url, write } = useFileCommands();

const bodiesOf = async (name: string) => (await recordsOf(name)).map(({ body }) => textOf(body));
/** The kernel takes a file's times from a clock that only advances with its ticks. */
const FILE_CLOCK_LAG_MS = 30;
const STOP = { exitCode: 1, errors: expect.stringMatching(/cannot tell whether.*--accept-duplicates.*nothing was appended\n$/) };

/** Stores the records of one file from `start` on, with the producer id that 0.11.0 gave them. */
async function importAsReleased(name: string, bodies: readonly string[], start = 0): Promise<void> {
  const batcher = new Batcher("");
  const hashes = bodies.map((body) => {
    batcher.add({ unit: "line", number: 1, key: null, headers: [], body: Buffer.from(body) });
    return batcher.hash();
  });
  const id = `pico-import-${hashes[0]?.slice(0, 8)}.0.${start}.${bodies.length}.${hashes.at(-1)?.slice(0, 24)}`;
  await client().stream(name).create();
  const records = bodies.slice(start).map((body) => ({ body }));
  await client()
    .topic(name)
    .partition(0)
    .append(records, { producer: { id, epoch: 1, seq: 0 } });
}

/** Writes a file that is newer than the earlier imports. */
async function writeLater(file: string, content: string): Promise<void> {
  await Bun.sleep(FILE_CLOCK_LAG_MS);
  write(file, content);
}

/** A file's name and content, and the bodies that an earlier release made of it. */
const CHANGED_FILES: [string, string, string[]][] = [
  ["first-row.csv", 'id,note\r\n1,"a\r\nb"\r\n', [String.raw`{"id":"1","note":"a\nb"}`]],
  ["later-row.csv", 'id,note\r\n1,x\r\n2,"a\r\nb"\r\n', ['{"id":"1","note":"x"}', String.raw`{"id":"2","note":"a\nb"}`]],
  ["header.csv", 'id,"a\r\nb"\r\n1,x\r\n', [String.raw`{"id":"1","a\nb":"x"}`]],
  ["first-row.jsonl", '{"a":NaN}\n', ['{"a":NaN}']],
  ["later-row.json", '[{"a":1},{"a":-Infinity}]', ['{"a":1}', '{"a":-Infinity}']],
  ["commas.tsv", "last, first\nLane, Ada\n", ['{"last":"Lane","first":"Ada"}']],
];

test.each(CHANGED_FILES)("%s stops the import, until duplicates are accepted once", async (file, content, bodies) => {
  write(file, content);
  await importAsReleased(`/${file}`, bodies);
  expect(await pico(`import /${file} ${file}`)).toMatchObject(STOP);
  expect(await bodiesOf(`/${file}`)).toEqual(bodies);
  expect((await succeed(`import /${file} ${file} --accept-duplicates`)).errors).toEndWith(`appended=${bodies.length}\n`);
  expect((await succeed(`import /${file} ${file}`)).errors).toEndWith("appended=0\n");
});

test.each(CHANGED_FILES)("%s is appended if each earlier import is of this release, or of a file that is named", async (file, content) => {
  const name = `/beside-${file}`;
  write(file, content);
  write("old.jsonl", '{"id":"old"}\n');
  write("moved.jsonl", '{"id":"moved"}\n');
  await importAsReleased(name, ['{"id":"old"}']);
  await succeed(`import ${name} moved.jsonl`);
  expect((await succeed(`import ${name} old.jsonl ${file}`)).errors).toContain("1 of the 2 files were already imported");
});

test("a file that had gained a changed row stops the import, and only that row can be appended again", async () => {
  await importAsReleased("/grown", ['{"a":1}']);
  await importAsReleased("/grown", ['{"a":1}', '{"a":NaN}'], 1);
  await writeLater("grown.jsonl", '{"a":1}\n{"a":NaN}\n');
  expect(await pico("import /grown grown.jsonl")).toMatchObject(STOP);
  expect((await succeed("import /grown grown.jsonl --accept-duplicates")).errors).toEndWith("appended=1\n");
});

test("changed rows are appended if they follow what an earlier release has imported, or a first record that it has not", async () => {
  await importAsReleased("/growing", ['{"a":1}']);
  await importAsReleased("/growing", ['{"moved":true}']);
  write("growing/1.jsonl", '{"a":1}\n{"a":NaN}\n');
  write("growing/2.jsonl", '{"a":2}\n{"a":NaN}\n');
  expect((await succeed("import /growing growing")).errors).toEndWith("records=4 appended=3\n");
});

test("a file whose comments an earlier release took for the rows of one column stops the import", async () => {
  const lines = [...Array.from({ length: 24 }, () => "# note"), "a;b", "1;2"];
  write("comments.csv", `#\n${lines.join("\n")}\n`);
  await importAsReleased(
    "/comments",
    lines.map((line) => JSON.stringify({ "#": line })),
  );
  expect(await pico("import /comments comments.csv")).toMatchObject(STOP);
});

test.each([[[1, 0, 1]], [[0, 1, 0]]])("an export with the positions %j, whose repeat has been stored, stops the import", async (seqs) => {
  const name = `repeat-${seqs.join("")}`;
  write(`${name}.jsonl`, linesOf(seqs.map((seq) => exportedRow(0, seq, seq, null, String(seq)))));
  await importAsReleased(`/${name}`, seqs.toSorted().map(String));
  expect(await pico(`import /${name} ${name}.jsonl`)).toMatchObject(STOP);
});

test("an export that was saved as CSV never stops the import, because 0.11.0 read it in the same way", async () => {
  const csvOf = (value: string) => `segment,seq,timestamp,key,value\n0,0,2030-01-31 09:00:00,,${value}\n`;
  write("mon.csv", csvOf("mon"));
  write("tue.csv", csvOf("tue"));
  await importAsReleased("/saved", ["mon"]);
  await succeed("import /saved tue.csv");
  await succeed("import /saved mon.csv");
  expect(await bodiesOf("/saved")).toEqual(["mon", "tue"]);
});

const notFiniteLines = (day: string, count: number) => Array.from({ length: count }, (_, n) => `{"${day}${n}":NaN}`);
const fileOf = (lines: readonly string[]) => `${lines.join("\n")}\n`;

test("a new file whose first record has changed stops the import, unless it is too short to be the earlier one", async () => {
  await importAsReleased("/counts", notFiniteLines("mon", 2));
  await writeLater("downloaded.jsonl", fileOf(notFiniteLines("mon", 4)));
  await writeLater("shorter.jsonl", fileOf(notFiniteLines("tue", 1)));
  expect(await pico("import /counts downloaded.jsonl")).toMatchObject(STOP);
  expect((await succeed("import /counts shorter.jsonl")).errors).toEndWith("appended=1\n");
});

test("a copy of a file whose header is a comment stops the import, although it now has more records", async () => {
  await importAsReleased("/header", ['{"ann":"bob","rome":"oslo"}']);
  await writeLater("commented.csv", "# a\n# b\n# c\n# d\n# name,city\nann,rome\nbob,oslo\n");
  expect(await pico("import /header commented.csv")).toMatchObject(STOP);
});

test.each([
  ["the same number of records", "count", (day: string) => notFiniteLines(day, 2)],
  ["the same first record", "head", (day: string) => ['{"unit":"m"}', ...notFiniteLines(day, day.length)]],
])("a copy of an imported file still stops the import after another file with %s has been accepted", async (_, name, linesOfDay) => {
  await importAsReleased(`/${name}`, linesOfDay("monday"));
  await writeLater(`${name}-new.jsonl`, fileOf(linesOfDay("tuesday")));
  await succeed(`import /${name} ${name}-new.jsonl --accept-duplicates`);
  await writeLater(`${name}-copy.jsonl`, fileOf(linesOfDay("monday")));
  expect(await pico(`import /${name} ${name}-copy.jsonl`)).toMatchObject(STOP);
});

test("a label appends a file again", async () => {
  write("labeled.jsonl", '{"a":NaN}\n');
  await importAsReleased("/labeled", ['{"a":NaN}']);
  expect((await succeed("import /labeled labeled.jsonl --label again")).errors).toEndWith("appended=1\n");
});

test("a joint import whose files are gone stops only a file that existed at its time, and has no label", async () => {
  write("before.jsonl", '{"id":"before"}\n');
  await client().stream("/joint").create();
  const producer = { id: `pico-import-${"0".repeat(32)}`, epoch: 1, seq: 0 };
  await client()
    .topic("/joint")
    .partition(0)
    .append([{ body: "{}" }], { producer });
  await writeLater("after.jsonl", '{"id":"after"}\n');
  await succeed("import /joint after.jsonl");
  expect(await pico("import /joint before.jsonl")).toMatchObject(STOP);
  await succeed("import /joint before.jsonl --label again");
});

test("the id of an import has the version of the readers, in a form that 0.11.0 reads", async () => {
  write("pinned.jsonl", '{"id":1}\n{"id":2}\n');
  await succeed("create /pinned");
  await succeed("import /pinned pinned.jsonl");
  const layout = await (await fetch(`${url()}/_sys/topics/pinned?imports=true`)).json();
  expect(layout).toMatchObject({ imports: [{ id: "pico-import-adf47734.1000.0.2.9fabd2050ac96dd44a9195fc" }] });
});
