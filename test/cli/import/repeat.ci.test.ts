/** An import of files of which the stream already has some appends only the rest, also if an earlier version imported them. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { rmSync, utimesSync } from "node:fs";
import { IMPORT_PRODUCER_PREFIX } from "../../../src/domain/import-producer.ts";
import { PRODUCER_IDLE_MS, PRODUCER_SLOTS_MIN } from "../../../src/domain/limits.ts";
import { inLongRun } from "../../support/long-run.ts";
import { textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const { client, pathOf, pico, recordsOf, succeed, url, write } = useFileCommands();

const STREAM = ["stream", "--partitions 1"];
const PARTITIONED = ["partitioned", "--partitions 3"];
const ELASTIC = ["elastic", "--segments 1..8"];
const SHAPES = [STREAM, PARTITIONED, ELASTIC];

const linesOf = (ids: readonly string[]) => ids.map((id) => `{"id":"${id}"}\n`).join("");
const bodiesOf = async (name: string) => (await recordsOf(name)).map(({ body }) => textOf(body) ?? "");
const idsOf = async (name: string) => (await bodiesOf(name)).map((body): string => JSON.parse(body).id).sort();

/** Forwards requests to the node, and replaces the producers that it lists. */
function withImports(replace: (imports: readonly object[]) => readonly object[]) {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const { method, headers } = request;
      const response = await fetch(`${url()}${pathname}${search}`, {
        method,
        headers,
        body: method === "POST" ? await request.bytes() : null,
      });
      if (!search.includes("imports")) return response;
      const layout = (await response.json()) as { imports: object[] };
      return Response.json({ ...layout, imports: replace(layout.imports) });
    },
  });
  return { flag: `--endpoint http://127.0.0.1:${server.port}`, [Symbol.asyncDispose]: () => server.stop(true) };
}

test.each(SHAPES)("%s: only new files and new rows are appended, whatever the files are called", async (name, shape) => {
  await succeed(`create /${name} ${shape}`);
  const again = async () => (await succeed(`import /${name} ${name} -k id`)).errors;
  write(`${name}/2.jsonl`, linesOf(["a", "b"]));
  write(`${name}/3.jsonl`, linesOf(["c"]));
  expect(await again()).toBe("records=3 appended=3\n");
  if (name === "elastic") await client().topic(name).split(0);
  write(`${name}/1.jsonl`, linesOf(["d"]));
  expect(await again()).toMatch(/2 of the 3 files were already imported.*\nrecords=4 appended=1\n$/);
  write(`${name}/3.jsonl`, linesOf(["c", "e"]));
  expect(await again()).toMatch(/3.jsonl: an earlier import has the first 1 of its 2 records.*records=5 appended=1\n$/s);
  rmSync(pathOf(`${name}/2.jsonl`));
  write(`${name}/old/9.jsonl.gz`, Bun.gzipSync(linesOf(["a", "b"])));
  expect(await again()).toEndWith("records=5 appended=0\n");
  expect(await idsOf(`/${name}`)).toEqual(["a", "b", "c", "d", "e"]);
});

test("files with the same records each count once, and a changed file counts again", async () => {
  await succeed("create /twins");
  const again = async () => (await succeed("import /twins twins")).errors;
  write("twins/1.jsonl", linesOf(["a", "b"]));
  await again();
  write("twins/2.jsonl", linesOf(["a", "b"]));
  expect(await again()).toMatch(/2.jsonl: has the same records as twins.1.jsonl.*records=4 appended=2\n$/s);
  expect(await again()).toEndWith("records=4 appended=0\n");
  write("twins/2.jsonl", linesOf(["a", "c"]));
  expect(await again()).toMatch(/2.jsonl: starts like an imported file but differs.*records=4 appended=2\n$/s);
});

test.each([
  ["recently", 0, 2],
  ["long ago", PRODUCER_IDLE_MS, 4],
])("a stream that got very many files %s keeps room for other producers", async (_, ageMs, producerCount) => {
  const name = `crowded-${producerCount}`;
  const lastUsedMs = Date.now() - ageMs;
  const others = Array.from({ length: PRODUCER_SLOTS_MIN }, (_, n) => ({
    id: `${IMPORT_PRODUCER_PREFIX}${n}`,
    epoch: 1,
    lastSeq: 0,
    lastUsedMs,
  }));
  await using server = withImports((imports) => [...others, ...imports]);
  await succeed(`create /${name}`);
  for (const added of [["a", "b"], ["c", "d"], []]) {
    for (const id of added) write(`${name}/${id}.jsonl`, linesOf([id]));
    expect((await succeed(`import /${name} ${name} ${server.flag}`)).errors).toEndWith(`appended=${added.length}\n`);
  }
  const { imports } = (await (await fetch(`${url()}/_sys/topics/${name}?imports=true`)).json()) as { imports: object[] };
  expect(imports).toHaveLength(producerCount);
});

describe("an import that an earlier version began", () => {
  const REGIONS = ["eu", "us"];
  const idsIn = (region: string) => Array.from({ length: 6000 }, (_, n) => `${region}${n}`);
  const ALL_IDS = REGIONS.flatMap(idsIn).sort();
  /** The ids that the release gave the table with `-k id`. It left the region out if the files were named. */
  const DIRECTORY_ID = "pico-import-b795c6deda71a1a2917fc950b72246dd";
  const FILES_ID = "pico-import-16a06a6aa1f9196f4147cadbbd28f858";

  /** Writes a table, and stores the first of its two batches as the release did. */
  async function begin(name: string, shape: string, id: string): Promise<void> {
    for (const region of REGIONS) write(`${name}/region=${region}/part.jsonl`, linesOf(idsIn(region)));
    await succeed(`create /${name} ${shape}`);
    const rows = REGIONS.flatMap((region) => idsIn(region).map((key) => (id === FILES_ID ? { id: key } : { id: key, region })));
    const records = rows.slice(0, 10_000).map((row) => ({ key: row.id, body: JSON.stringify(row) }));
    const topic = client().topic(name);
    const { partitions } = await topic.head();
    const options = { producer: { id, epoch: partitions ?? 0, seq: 0 } };
    await (partitions === 1 ? topic.partition(0) : topic).append(records, options);
  }

  test.each([ELASTIC, ...inLongRun(STREAM, PARTITIONED)])("is finished together with the files that it lacked: %s", async (kind, shape) => {
    const name = `begun-${kind}`;
    await begin(name, shape, DIRECTORY_ID);
    write(`${name}/region=eu/new.jsonl`, linesOf(["zz"]));
    const later = new Date(Date.now() + 60_000);
    utimesSync(pathOf(`${name}/region=eu/new.jsonl`), later, later);
    for (const count of [2001, 0]) expect((await succeed(`import /${name} ${name} -k id`)).errors).toEndWith(`appended=${count}\n`);
    expect(await idsOf(`/${name}`)).toEqual([...ALL_IDS, "zz"]);
  });

  test("without the columns in the path stops a later run, until duplicates are accepted", async () => {
    await begin("bare", "--partitions 3", FILES_ID);
    const line = "import /bare bare/*/*.jsonl -k id";
    const errors = expect.stringMatching(/eu.part.jsonl: cannot tell whether.*us.part.jsonl.*--accept-duplicates.*nothing was appended/);
    expect(await pico(line)).toMatchObject({ exitCode: 1, errors });
    expect((await succeed(`${line} --accept-duplicates`)).errors).toEndWith("appended=12000\n");
    expect((await succeed(line)).errors).toEndWith("appended=0\n");
  });
});
