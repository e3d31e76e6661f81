/** Files that could be read in two ways are read in the right one, or refused. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { textOf, useFileCommands } from "../file-commands.ts";
import { exportedRow, linesOf, rowsOf, shuffled } from "./exported-rows.ts";

setDefaultTimeout(120_000);
const { pico, recordsOf, succeed, write } = useFileCommands();

const bodiesOf = async (name: string) => (await recordsOf(name)).map(({ body }) => textOf(body));

async function importFile(file: string, content: string) {
  write(file, content);
  await succeed(`create /${file}`);
  return { ...(await pico(`import /${file} ${file}`)), bodies: await bodiesOf(`/${file}`) };
}

const refusal = (pattern: string) => ({ exitCode: 1, errors: expect.stringMatching(pattern), bodies: [] });

describe("several directories", () => {
  test("two tables keep their rows although positions and times are the same", async () => {
    write("_iceberg/a/5f-1/data/2030-01-31/0.jsonl", linesOf([exportedRow(0, 0, 0, "k", "a")]));
    write("_iceberg/b/5f-2/data/2030-01-31/0.jsonl", linesOf([exportedRow(0, 0, 0, "k", "b")]));
    await succeed("create /tables");
    await succeed("import /tables _iceberg/a/5f-1 _iceberg/b/5f-2");
    expect(await bodiesOf("/tables")).toEqual(["a", "b"]);
  });

  test("a table is refused in the order of its files, which may repeat rows", async () => {
    for (const name of ["0", "merged"]) write(`_iceberg/c/5f-3/data/2030-01-31/${name}.jsonl`, linesOf([exportedRow(0, 0, 0, "k", "c")]));
    await succeed("create /table");
    const result = await pico("import /table _iceberg/c/5f-3 --file-order");
    expect({ ...result, bodies: await bodiesOf("/table") }).toMatchObject(refusal("omit --file-order"));
  });

  test("one stream's rows are in order although a query has divided them between directories", async () => {
    const rows = rowsOf(40, 1, () => 0);
    for (const [parity, each] of Map.groupBy(rows, ({ seq }) => seq % 2)) write(`divided/${parity}/rows.jsonl`, linesOf(each));
    await succeed("create /divided");
    await succeed("import /divided divided/0 divided/1");
    expect(await bodiesOf("/divided")).toEqual(rows.map(({ value }) => value));
  });
});

describe("times that contradict seq", () => {
  // As if `timestamp` were a field of the bodies, and one device had reported late.
  const late = Array.from({ length: 40 }, (_, seq) => exportedRow(0, seq, seq === 20 ? 185 : 10 * seq, "k", String(seq)));
  test.each([
    ["by-seq", late],
    ["by-time", late.toSorted((left, right) => left.timestamp.getTime() - right.timestamp.getTime())],
    ["shuffled", shuffled(late)],
  ])("are refused: %s", async (name, rows) => {
    expect(await importFile(`${name}.jsonl`, linesOf(rows))).toMatchObject(refusal("seq 20 .* seq 19.*pico_timestamp"));
  });

  test("do not stop an import that began in the order of the file", async () => {
    write("begun.jsonl", linesOf(late.slice(0, 30)));
    await succeed("create /begun");
    await succeed("import /begun begun.jsonl --file-order");
    write("begun.jsonl", linesOf(late));
    await succeed("import /begun begun.jsonl");
    expect(await bodiesOf("/begun")).toEqual(late.map(({ value }) => value));
  });

  test("decide if the stream was recreated", async () => {
    const rows = Array.from({ length: 20 }, (_, n) => exportedRow(0, n % 12, n, "k", String(n)));
    expect((await importFile("recreated.jsonl", linesOf(shuffled(rows)))).bodies).toEqual(rows.map(({ value }) => value));
  });
});

describe("binary data in DuckDB's CSV", () => {
  const csvOf = (cells: readonly string[]) =>
    ["segment,seq,timestamp,key,value,value_binary", ...cells.map((pair, seq) => `0,${seq},2030-01-31 09:00:00+00,k,${pair}`)].join("\n");

  test.each([
    ["blobs", [",ping", ",not JSON"], ["ping", "not JSON"]],
    ["unpadded", [",ok", "1,"], ["ok", "1"]],
    ["base64", [",YWJj", ",cGluZw==", "1,"], ["abc", "ping", "1"]],
    ["text", ["C:\\x86,", "Zoë,"], ["C:\\x86", "Zoë"]],
  ])("has one form in the whole file: %s", async (name, cells, bodies) => {
    expect(await importFile(`${name}.csv`, csvOf(cells))).toMatchObject({ exitCode: 0, bodies });
  });

  test("is refused if no cell shows its form", async () => {
    expect(await importFile("either.csv", csvOf(["1,", ",ping"]))).toMatchObject(refusal("base64 or the bytes themselves"));
  });
});

describe("a file with only some of an export's columns", () => {
  const HEADER = "segment,seq,timestamp,key,value";

  test("is refused if a body may have been in value_binary", async () => {
    const csv = `${HEADER}\n0,0,2030-01-31 09:00:00,k,1\n0,1,2030-01-31 09:00:00,k,\n`;
    expect(await importFile("bodiless.csv", csv)).toMatchObject(refusal("line 3 has no value.*value_binary"));
  });

  test("gets a note that says what its records lack", async () => {
    const { errors } = await importFile("noted.csv", `${HEADER}\n0,0,2030-01-31 09:00:00,k,1\n`);
    expect(errors).toMatch(/counts as an export.*lacks key_binary, headers, value_binary, event_time.*rename/);
  });

  test("is taken as plain rows if its segment is no number", async () => {
    const row = { segment: "retail", seq: "1", timestamp: "today", key: "k", value: "v" };
    const expected = { exitCode: 0, bodies: [JSON.stringify(row)] };
    expect(await importFile("own.csv", `${HEADER}\nretail,1,today,k,v\n`)).toMatchObject(expected);
    expect(await importFile("own.jsonl", linesOf([row]))).toMatchObject(expected);
  });
});
