/** A file that this release reads differently is not stored twice in a stream that an earlier release has imported into. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { Batcher } from "../../../src/cli/import/batches.ts";
import { textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pico, recordsOf, succeed, url, write } = useFileCommands();

const bodiesOf = async (name: string) => (await recordsOf(name)).map(({ body }) => textOf(body));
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

/** A file's name and content, and the bodies that an earlier release made of it. */
const CHANGED_FILES: [string, string, string[]][] = [
  ["first-row.csv", 'id,note\r\n1,"a\r\nb"\r\n', [String.raw`{"id":"1","note":"a\nb"}`]],
  ["later-row.csv", 'id,note\r\n1,x\r\n2,"a\r\nb"\r\n', ['{"id":"1","note":"x"}', String.raw`{"id":"2","note":"a\nb"}`]],
  ["header.csv", 'id,"a\r\nb"\r\n1,x\r\n', [String.raw`{"id":"1","a\nb":"x"}`]],
  ["first-row.jsonl", '{"a":NaN}\n', ['{"a":NaN}']],
  ["later-row.json", '[{"a":1},{"a":-Infinity}]', ['{"a":1}', '{"a":-Infinity}']],
  ["commas.tsv", "last, first\nLane, Ada\n", ['{"last":"Lane","first":"Ada"}']],
  [
    "converted.csv",
    "segment,seq,timestamp,key,value\n0,0,2030-01-31 09:00:00,k,1\n",
    ['{"segment":"0","seq":"0","timestamp":"2030-01-31 09:00:00","key":"k","value":"1"}'],
  ],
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
  write("grown.jsonl", '{"a":1}\n{"a":NaN}\n');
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

test("the id of an import has the version of the readers, in a form that 0.11.0 reads", async () => {
  write("pinned.jsonl", '{"id":1}\n{"id":2}\n');
  await succeed("create /pinned");
  await succeed("import /pinned pinned.jsonl");
  const layout = await (await fetch(`${url()}/_sys/topics/pinned?imports=true`)).json();
  expect(layout).toMatchObject({ imports: [{ id: "pico-import-adf47734.1000.0.2.9fabd2050ac96dd44a9195fc" }] });
});
