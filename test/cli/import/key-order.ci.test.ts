/** An import of exported files keeps the order of a key that has moved between partitions. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { RECORD_COLUMNS } from "../../../src/domain/standard-columns.ts";
import { bodiesByKey, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(60_000);
const { pico, recordsOf, succeed, url, write } = useFileCommands();

/** Each record has the key `k`, and its time as its body. */
function writeExport(name: string, segment: number, times: readonly number[]): void {
  const empty = Object.fromEntries(RECORD_COLUMNS.map((column) => [column, null]));
  const rows = times.map((time, seq) => ({ ...empty, segment, seq, timestamp: new Date(time), key: "k", value: String(time) }));
  write(`${name}.jsonl`, rows.map((row) => `${JSON.stringify(row)}\n`).join(""));
}

const timesOf = async (name: string) => bodiesByKey(await recordsOf(name)).k.map(Number);

test("a recreated stream follows all partitions of the deleted topic", async () => {
  writeExport("recreated/old", 2, [1, 2]);
  writeExport("recreated/new", 0, [3]);
  await succeed("create /recreated");
  await succeed("import /recreated recreated");
  expect(await timesOf("/recreated")).toEqual([1, 2, 3]);
});

test.each([1, 2, 3, 4, 5])("a key that moves within files stays in order if the import stops after %d appends", async (count) => {
  writeExport("moved/a", 0, [1, 3, 4]);
  writeExport("moved/b", 0, [5, 7]);
  writeExport("moved/c", 1, [2, 6]);
  const name = `/moved-${count}`;
  await succeed(`create ${name}`);
  let appendCount = 0;
  using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const { method, headers } = request;
      if (method === "POST" && ++appendCount > count) return new Response(null, { status: 400 });
      headers.set("accept-encoding", "identity");
      return fetch(url() + pathname + search, { method, headers, ...(method === "POST" && { body: await request.bytes() }) });
    },
  });
  expect(await pico(`import ${name} moved --endpoint ${proxy.url.origin}`)).toMatchObject({ exitCode: 1 });
  expect((await timesOf(name)).length).toBeGreaterThanOrEqual(count);
  await succeed(`import ${name} moved`);
  expect((await succeed(`import ${name} moved`)).errors).toContain("appended=0");
  expect(await timesOf(name)).toEqual([1, 2, 3, 4, 5, 6, 7]);
});

test("a file that an earlier import took whole is not repeated", async () => {
  writeExport("whole/a", 0, [1, 3]);
  writeExport("whole/b", 1, [2, 4]);
  await succeed("create /whole");
  await succeed("import /whole whole/a.jsonl");
  await succeed("import /whole whole");
  expect(await timesOf("/whole")).toEqual([1, 3, 2, 4]);
});

test("a key that keeps changing its partition gets a note", async () => {
  for (const segment of [0, 1]) {
    const times = Array.from({ length: 200 }, (_, at) => 2 * at + segment);
    writeExport(`spread/${segment}`, segment, times);
  }
  await succeed("create /spread");
  expect((await succeed("import /spread spread")).errors).toContain("in order only within each partition");
  expect(await timesOf("/spread")).toHaveLength(400);
});
