/** Other programs read current files together with those in `released/`, which the last release wrote for a binary and a JSON stream. */
import { beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { concatBytes, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { loadEncoder } from "../../../../src/services/export/formats/load-encoder.ts";
import { useFileCommands } from "../../../cli/file-commands.ts";
import { installPackages, runScript } from "./python.ts";

setDefaultTimeout(120_000);
const { client, pathOf, recordsOf, succeed, write } = useFileCommands();
beforeAll(installPackages, 480_000);

const CUSTOMER = 'Zoë "Z"';
/** The records of each released file. */
const RECORDS = [utf8Encoder.encode(JSON.stringify({ customer: CUSTOMER })), Uint8Array.of(0xff)].map((body) => ({
  key: utf8Encoder.encode("k"),
  headers: [],
  body,
}));
const page = readFileSync(join(import.meta.dir, "../../../../docs/guides/files.md"), "utf8");

describe.each(["parquet", "jsonl"])("%s files of both versions and both types", (format) => {
  const directory = `mixed-${format}`;

  beforeAll(async () => {
    const stream = client().stream(directory);
    await stream.create();
    await stream.append(RECORDS);
    await succeed(`export ${directory} --format ${format}`);
    await stream.updateSettings({ contentType: "application/json" });
    await stream.append(RECORDS);
    await succeed(`export ${directory} --format ${format} --from 2`);
    for (const name of [`binary.${format}`, `json.${format}`])
      write(`${directory}/date=2023-11-14/${name}`, readFileSync(join(import.meta.dir, "released", name)));
  }, 120_000);

  test("the documented query finds the JSON in all of them", async () => {
    const views = page.match(/^create view [^;]+/gm) ?? [];
    const view = views.find((text) => text.includes(`*.${format}'`))?.replace("lake/orders", pathOf(directory)) ?? "";
    const documented = /^select value->>[^;]+/m.exec(page)?.[0];
    const oldest = "select epoch_ms(min(timestamp)), count(event_time) from orders";
    const [, counts, times] = JSON.parse(await runScript("query.py", view, `${documented} order by 1`, oldest));
    expect(counts).toEqual([
      [CUSTOMER, 4],
      [null, 4],
    ]);
    expect(times).toEqual([[1_700_000_000_123, 0]]);
  });

  test("an import gives back every record", async () => {
    await succeed(`create /copy-${format}`);
    await succeed(`import /copy-${format} ${directory}`);
    expect(await recordsOf(`/copy-${format}`)).toEqual([...RECORDS, ...RECORDS, ...RECORDS, ...RECORDS]);
  });
});

test("the documented view reads an export with prefixed columns", async () => {
  await succeed("create /prefixed --content-type application/json --files parquet --columns date:date,value:long");
  const topic = client().topic("/prefixed");
  await topic.append([{ body: '{"customer":"Ann","date":"2001-02-03","value":7}' }]);
  const directory = (await topic.flushFiles()).location.slice("file://".length);
  const view =
    /^create view [^;]+/m
      .exec(page)?.[0]
      .replace(/\bvalue\b/g, "pico_value")
      .replace("lake/orders", directory) ?? "";
  const [, rows] = JSON.parse(await runScript("query.py", view, "select pico_value->>'customer', date, value from orders"));
  expect(rows).toEqual([["Ann", "2001-02-03", 7]]);
});

test("fastparquet reads positions and times, across row groups", async () => {
  const encoder = (await loadEncoder("parquet"))({ contentType: "application/json", segment: 3 });
  const records = Array.from({ length: 20_000 }, (_, offset) => ({
    offset,
    timestampMs: 1_900_000_000_000 + offset,
    eventTimeMs: offset % 3 === 0 ? undefined : 1_700_000_000_000 - offset,
    key: null,
    headers: [],
    body: utf8Encoder.encode("{}"),
  }));
  write("times.parquet", concatBytes([...records.map((record) => encoder.add(record)), encoder.finish()]));
  expect(JSON.parse(await runScript("read_columns.py", pathOf("times.parquet")))).toEqual(
    records.map(({ offset, timestampMs, eventTimeMs }) => [
      3,
      offset,
      timestampMs * 1000,
      eventTimeMs === undefined ? null : eventTimeMs * 1000,
    ]),
  );
});
