/** Exported rows come back in order and in their partitions, however another program has arranged them. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { bodiesByKey, textOf, useFileCommands } from "../file-commands.ts";
import { exportedRow, librdkafkaPartition, linesOf, rangeOf, rowsOf, shuffled } from "./exported-rows.ts";

setDefaultTimeout(120_000);
const { client, pico, recordsOf, succeed, url, write } = useFileCommands();

type Row = ReturnType<typeof exportedRow>;

/** A topic that splits and merges until its ids pass 10. */
const ELASTIC = rowsOf(400, 7, (key, n) => {
  const step = Math.floor(n / 45);
  return step % 2 === 0 ? (3 * step) / 2 : (3 * (step - 1)) / 2 + 1 + rangeOf(key, 2);
});
const KAFKA = rowsOf(200, 20, (key) => librdkafkaPartition(key, 4));

const expectedOf = (rows: readonly Row[]) =>
  Object.fromEntries([...Map.groupBy(rows, ({ key }) => key)].map(([key, group]) => [key, group.map(({ value }) => value)]));
const without = (rows: readonly Row[], ...columns: readonly string[]) =>
  rows.map((row) => Object.fromEntries(Object.entries(row).filter(([column]) => !columns.includes(column))));

async function placesOf(name: string) {
  const records = await Array.fromAsync(client().topic(name).records({ live: "off" }));
  return records.map(({ segment, seq, body }) => `${textOf(body)} at ${segment}/${seq}`).sort();
}
const placesIn = (rows: readonly Row[]) => rows.map(({ segment, seq, value }) => `${value} at ${segment}/${seq}`).sort();

describe("order", () => {
  const half = (parity: number) => shuffled(ELASTIC.filter((_, at) => at % 2 === parity));
  test.each<[string, (readonly object[])[]]>([
    ["glob-order", [ELASTIC.toSorted((left, right) => String(left.segment).localeCompare(String(right.segment)))]],
    ["shuffled", [shuffled(ELASTIC)]],
    ["interleaved-files", [half(1), half(0)]],
    ["newer-file-first", [shuffled(ELASTIC.slice(200)), shuffled(ELASTIC.slice(0, 200))]],
    ["fewer-columns", [without(shuffled(ELASTIC), "headers", "key_binary", "value_binary")]],
  ])("each key is in order: %s", async (name, files) => {
    // Each file has its own directory.
    const paths = files.map((_, at) => `${name}/${at}/rows.jsonl`);
    for (const [at, rows] of files.entries()) write(paths[at], linesOf(rows));
    await succeed(`create /${name} --partitions 16`);
    expect((await succeed(`import /${name} ${paths.join(" ")}`)).errors).toBe("records=400 appended=400\n");
    expect((await succeed(`import /${name} ${paths.toReversed().join(" ")}`)).errors).toEndWith("records=400 appended=0\n");
    expect(bodiesByKey(await recordsOf(`/${name}`))).toEqual(expectedOf(ELASTIC));
  });

  test("exported files are ordered beside a file that is no export", async () => {
    write("beside/late.jsonl", linesOf([exportedRow(10, 0, 2, "k", "late")]));
    write("beside/early.jsonl", linesOf([exportedRow(2, 0, 1, "k", "early")]));
    write("beside/other.csv", "name\nAda\n");
    await succeed("create /beside");
    await succeed("import /beside beside/late.jsonl beside/other.csv beside/early.jsonl");
    expect((await recordsOf("/beside")).map(({ body }) => textOf(body))).toEqual(["early", "late", '{"name":"Ada"}']);
  });

  test("a child segment follows its parent although its node's clock is behind", async () => {
    const rows = rowsOf(600, 200, (key, n) => (n < 400 ? 0 : 1 + rangeOf(key, 2)));
    const skewed = rows.map((row) => (row.segment === 0 ? row : { ...row, timestamp: new Date(row.timestamp.getTime() - 30) }));
    write("skewed/one.jsonl", linesOf(shuffled(skewed)));
    for (const [segment, each] of Map.groupBy(skewed, (row) => row.segment)) write(`skewed/each/${segment}.jsonl`, linesOf(each));
    for (const path of ["skewed/one.jsonl", "skewed/each"]) {
      await succeed(`create /${path}`);
      await succeed(`import /${path} ${path}`);
      expect(bodiesByKey(await recordsOf(`/${path}`))).toEqual(expectedOf(rows));
    }
  });

  test("a table gives each record once, also while a merged file and those that it replaces both exist", async () => {
    const table = "_iceberg/orders/5f0c2a9e-1";
    write(`${table}/data/2030-01-31/a.jsonl`, linesOf(ELASTIC.slice(0, 100)));
    await succeed("create /table");
    await succeed(`import /table ${table}`);
    write(`${table}/data/2030-01-31/b.jsonl`, linesOf(ELASTIC.slice(100, 300)));
    write(`${table}/data/2030-01-31/merged.jsonl`, linesOf(ELASTIC.slice(0, 300)));
    write(`${table}/data/2030-02-01/c.jsonl`, linesOf(ELASTIC.slice(300)));
    expect((await succeed(`import /table ${table}`)).errors).toEndWith("records=400 appended=300\n");
    expect(bodiesByKey(await recordsOf("/table"))).toEqual(expectedOf(ELASTIC));
  });

  test.each([["seq"], ["timestamp"], ["segment", "seq", "timestamp"]].map((columns) => [columns.join(", "), columns] as const))(
    "rows without %s are refused, unless --file-order is given",
    async (text, columns) => {
      const name = `unknown-${columns.join("-")}`;
      write(`${name}.jsonl`, linesOf(without(ELASTIC, ...columns)));
      await succeed(`create /${name}`);
      const { exitCode, errors } = await pico(`import /${name} ${name}.jsonl`);
      expect([exitCode, errors]).toEqual([1, expect.stringMatching(`unknown, because rows lack ${text};.*nothing was appended`)]);
      await succeed(`import /${name} ${name}.jsonl --file-order`);
      expect(bodiesByKey(await recordsOf(`/${name}`))).toEqual(expectedOf(ELASTIC));
    },
  );
});

describe("converted exports", () => {
  test("CSV is recognised in upper case, with an index and without headers", async () => {
    const lines = [",SEGMENT,SEQ,TIMESTAMP,KEY,VALUE", '0,0,1,2030-01-31 09:00:00,k,""', "1,0,0,2030-01-31 09:00:00,k,first"];
    write("upper.csv", lines.join("\n"));
    await succeed("create /upper");
    await succeed("import /upper upper.csv");
    expect(bodiesByKey(await recordsOf("/upper"))).toEqual({ k: ["first", ""] });
  });

  test("a file with positions but without bodies is imported as plain rows, with a note", async () => {
    write("positions.jsonl", '{"segment":0,"seq":0,"key":"k","celsius":21}\n');
    await succeed("create /positions");
    expect((await succeed("import /positions positions.jsonl")).errors).toContain("counts as plain rows");
  });
});

describe("partitions", () => {
  test("rows keep the partitions that librdkafka chose, and so do those without a key", async () => {
    const rows = KAFKA.map((row, at) => (at % 9 === 0 ? { ...row, key: null } : row));
    write("kept/one.jsonl", linesOf(shuffled(rows)));
    for (const [segment, each] of Map.groupBy(rows, (row) => row.segment)) {
      write(`kept/each/${segment}.jsonl`, linesOf(each));
      write(`kept/hive/segment=${segment}/data.jsonl`, linesOf(without(shuffled(each), "segment")));
    }
    for (const path of ["kept/one.jsonl", "kept/each", "kept/hive"]) {
      await succeed(`create /${path} --partitions 4`);
      expect((await succeed(`import /${path} ${path}`)).errors).toBe("records=200 appended=200\n");
      expect(await placesOf(`/${path}`)).toEqual(placesIn(rows));
    }
  });

  test("rows that do not show where they belong are refused, until the user says so", async () => {
    const rows = [0, 1].map((seq) => exportedRow(0, seq, seq, "device-17", String(seq)));
    write("one-device.jsonl", linesOf(rows));
    for (const name of ["/original", "/by-key"]) await succeed(`create ${name} --partitions 8`);
    const refusal = { exitCode: 1, errors: expect.stringMatching(/--placement original.*nothing was appended/) };
    expect(await pico("import /original one-device.jsonl")).toMatchObject(refusal);
    await succeed("import /original one-device.jsonl --placement original");
    expect((await succeed("import /original one-device.jsonl")).errors).toEndWith("appended=0\n");
    expect(await placesOf("/original")).toEqual(placesIn(rows));
    await succeed("import /by-key one-device.jsonl --placement key");
    expect(await placesOf("/by-key")).toEqual(placesIn(rows.map((row) => ({ ...row, segment: 1 }))));
  });

  test("the original partitions are refused if the topic lacks one", async () => {
    write("four.jsonl", linesOf(KAFKA));
    await succeed("create /two --partitions 2");
    const refusal = { exitCode: 1, errors: expect.stringContaining("has no partition 3") };
    expect(await pico("import /two four.jsonl --placement original")).toMatchObject(refusal);
  });

  test("a query's selection of key, value and event time gets a note", async () => {
    write("selection.jsonl", linesOf([{ key: "k", value: "v", event_time: "2030-01-31T09:00:00Z" }]));
    await succeed("create /selection");
    expect((await succeed("import /selection selection.jsonl")).errors).toContain("counts as plain rows");
  });

  test("rows without the column segment get a note", async () => {
    write("unplaced.jsonl", linesOf(without(shuffled(KAFKA), "segment")));
    await succeed("create /unplaced --partitions 4");
    expect((await succeed("import /unplaced unplaced.jsonl")).errors).toContain("lacks the column segment");
    expect(bodiesByKey(await recordsOf("/unplaced"))).toEqual(expectedOf(KAFKA));
  });
});

describe("a later run", () => {
  test.each([1, 6])("stores exactly the rest after %d appends to partitions, although the topic has grown", async (count) => {
    // Four batches. The first has no record for partition 0, whose sequence therefore lags.
    const rows = rowsOf(40, 40, (_, n) => (n < 10 ? 1 + (n % 2) : n % 3)).map((row) => ({ ...row, value: row.value.padEnd(100_000) }));
    write("large.jsonl", linesOf(shuffled(rows)));
    const name = `/stopped-${count}`;
    await succeed(`create ${name} --partitions 3`);
    let appendCount = 0;
    using proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const { pathname, search } = new URL(request.url);
        const { method, headers } = request;
        const body = method === "POST" ? await request.bytes() : null;
        if (method === "POST" && ++appendCount > count) return new Response(null, { status: 400 });
        headers.set("accept-encoding", "identity");
        return fetch(url() + pathname + search, { method, headers, body });
      },
    });
    expect(await pico(`import ${name} large.jsonl --endpoint ${proxy.url.origin}`)).toMatchObject({ exitCode: 1 });
    const storedCount = (await recordsOf(name)).length;
    await client().topic(name).updateSettings({ partitions: 5 });
    expect((await succeed(`import ${name} large.jsonl`)).errors).toBe(`records=40 appended=${40 - storedCount}\n`);
    expect((await succeed(`import ${name} large.jsonl`)).errors).toEndWith("appended=0\n");
    expect(await placesOf(name)).toEqual(placesIn(rows));
  });

  test("does not repeat a file that was imported unsorted, and says that it was", async () => {
    write("unsorted.jsonl", linesOf(shuffled(ELASTIC)));
    await succeed("create /unsorted");
    await succeed("import /unsorted unsorted.jsonl --file-order");
    expect((await succeed("import /unsorted unsorted.jsonl")).errors).toMatch(/may be out of order.*appended=0\n$/s);
  });

  test("recognises a sorted file beside a new one, and refuses a changed set of files that were sorted together", async () => {
    const writeThird = (at: number) => write(`thirds/${at}.jsonl`, linesOf(shuffled(ELASTIC.filter((_, n) => n % 3 === at))));
    await succeed("create /alone");
    await succeed("create /together");
    writeThird(1);
    await succeed("import /alone thirds");
    writeThird(2);
    expect((await succeed("import /alone thirds")).errors).toMatch(/1.jsonl: was imported before.*records=266 appended=133\n$/s);
    await succeed("import /together thirds");
    writeThird(0);
    expect(await pico("import /together thirds")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("in the stream twice") });
  });

  test("places new files by key if the earlier ones were", async () => {
    write("placed/1.jsonl", linesOf(KAFKA.slice(0, 100)));
    await succeed("create /placed");
    await succeed("import /placed placed");
    await client().topic("/placed").updateSettings({ partitions: 4 });
    write("placed/2.jsonl", linesOf(KAFKA.slice(100)));
    expect((await succeed("import /placed placed")).errors).toMatch(/not in their old partitions.*appended=100\n$/s);
  });
});
