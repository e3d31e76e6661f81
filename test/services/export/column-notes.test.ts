/** What the export says about values that did not fit a typed column, and about the units of times that it has guessed. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { readColumns } from "../../../src/services/export/formats/column-list.ts";
import { MarkRecorder } from "../../../src/services/export/notes/stored-marks.ts";
import { noted } from "../../support/noted-log.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";
import { startTableStage } from "./table-stage.ts";

setDefaultTimeout(120_000);

type Stage = Awaited<ReturnType<typeof startTableStage>>;

const BODIES_KEPT = "their rows still have the whole body, in the column value";
const WIDEN_PRICE = "pico topic set /s --columns 'price:decimal(38,9)' --backfill";

async function notesOf(stage: Stage) {
  return (await stage.status())?.columnNotes ?? [];
}

async function commandsOf(stage: Stage): Promise<string[]> {
  return (await notesOf(stage)).flatMap(({ remedies }) => remedies.map(({ command }) => command));
}

async function backfill(stage: Stage, columns: string): Promise<void> {
  await stage.setColumns(columns, true);
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(1000);
}

const WIDENED: readonly (readonly [type: string, values: readonly string[], remedy: string])[] = [
  ["long", ["19.99"], "decimal(38,9)"],
  ["long", ["12345678901234567890"], "decimal(38,9)"],
  ["long", ["0.123456789012"], "decimal(38,12)"],
  ["long", ["1e35"], "decimal(38,0)"],
  ["decimal(6,2)", ["123456.5"], "decimal(38,9)"],
  ["decimal(12,2)", ["0.30000000000000004"], "decimal(38,17)"],
];

/** Every type that holds these values would change or lose others that fit today, or would guess what they mean. */
const KEPT: readonly (readonly [type: string, values: readonly string[], misfits: string])[] = [
  ["long", ['"260"', '"1.000"'], 'numbers in strings, of which "1.000" could mean one or a thousand'],
  ["long", ["19.99", '"1.000"'], 'numbers and numbers in strings, of which "1.000" could mean one or a thousand'],
  ["long", ["1e35", "0.125"], "numbers"],
  ["long", ["1e-30"], "numbers"],
  ["decimal(38,2)", ["0.125"], "numbers"],
  ["long", ['"n/a"', "true"], "strings and other values"],
  ["double", ['"12,50"', '"NaN"'], "strings"],
  ["double", ["1e999"], "numbers"],
  ["boolean", ["1"], "numbers"],
  ["timestamp", ["0"], "numbers"],
  ["string", ['"/home"', "[1]"], "objects or arrays"],
];

const columnsOf = (types: readonly string[]) => types.map((type, at) => `c${at}:${type}`).join(",");

async function exportCases(stage: Stage, cases: typeof KEPT): Promise<void> {
  await stage.setColumns(columnsOf(cases.map(([type]) => type)));
  await stage.append(...cases.flatMap(([, values], at) => values.map((value) => `{"c${at}":${value}}`)));
  await stage.flush();
}

test("numbers that a wider decimal holds get a command after whose backfill no misfit is left", async () => {
  using stage = await startTableStage();
  await exportCases(stage, WIDENED);
  const types = (await commandsOf(stage)).map((command) => readColumns(command.split(" ")[5].replaceAll("'", ""))[0].type);
  expect(types).toEqual(WIDENED.map(([, , remedy]) => remedy));
  await backfill(stage, columnsOf(types));
  expect(await notesOf(stage)).toEqual([]);
});

test.each(["iceberg", "parquet"] as const)("with %s, other misfits are described, and get no command", async (format) => {
  using stage = await startTableStage({ format });
  await exportCases(stage, KEPT);
  expect(await commandsOf(stage)).toEqual([]);
  expect((await notesOf(stage)).map(({ message }) => message)).toEqual(
    KEPT.map(([type, , misfits], at) => `the column c${at} (${type}) is null for values that did not fit it (${misfits}); ${BODIES_KEPT}`),
  );
});

test.each(["iceberg", "parquet"] as const)(
  "with %s, strings in a timestamp column get no command, but advice for times without a zone",
  async (format) => {
    using stage = await startTableStage({ format });
    await stage.setColumns("at:timestamp");
    await stage.append({ at: 0 }, { at: "2030-01-31T12:00:00" });
    await stage.flush();
    const problem = "the column at (timestamp) is null for values that did not fit it (numbers and strings)";
    const advice = `for times without a zone, add a second column with --columns at_2=at:timestamp_ntz`;
    expect(await notesOf(stage)).toMatchObject([{ message: `${problem}; ${BODIES_KEPT}; ${advice}`, remedies: [] }]);
  },
);

test("a background export logs a column's misfits once, also after a restart, and the remedy follows later files", async () => {
  const { log, lines } = noted();
  const logged = () => lines.filter(({ text }) => text === "warn: values did not fit a typed column");
  using stage = await startTableStage({ log });
  await stage.configure({ intervalMs: 1000 });
  await stage.setColumns("price:long,count:long");
  const exportInBackground = async (...bodies: readonly object[]) => {
    await stage.append(...bodies);
    do await stage.clock.advance(1000);
    while ((await stage.status())?.lagRecords !== 0);
  };
  await exportInBackground({ price: 260, count: 1 });
  expect([await stage.status().then((status) => status?.columnNotes), logged()]).toEqual([undefined, []]);

  await exportInBackground({ price: 19.99 }, { price: 0.5 });
  expect(logged()).toMatchObject([{ fields: { stream: "/s", column: "price", remedy: expect.stringContaining(WIDEN_PRICE) } }]);
  await stage.restart();
  expect(await commandsOf(stage)).toEqual([WIDEN_PRICE]);

  await exportInBackground({ price: 0.123456789012 });
  await exportInBackground({ price: 1.5, count: "many" });
  expect(logged().map(({ fields }) => fields.column)).toEqual(["price", "count"]);
  expect(await commandsOf(stage)).toEqual(["pico topic set /s --columns 'price:decimal(38,12)' --backfill"]);
});

test("a stray text among fractions gets no command once the column is widened", async () => {
  using stage = await startTableStage();
  await stage.setColumns("price:long");
  await stage.append({ price: 260 }, { price: 19.99 }, { price: "n/a" });
  await stage.flush();
  expect(await commandsOf(stage)).toEqual([WIDEN_PRICE]);
  await backfill(stage, "price:decimal");
  expect(await notesOf(stage)).toMatchObject([{ message: expect.stringContaining("did not fit it (strings)"), remedies: [] }]);
});

test("the notes of other columns stay while a backfill counts their misfits again", async () => {
  using stage = await startTableStage();
  await stage.setColumns("price:long,weight:long");
  await stage.append({ price: 19.99, weight: 0.5 });
  await stage.flush();
  stage.store.fault = { keys: /\.parquet$/, when: "before" };
  await stage.setColumns("price:decimal,weight:long", true);
  expect(await stage.status()).toMatchObject({ backfill: { doneRecords: 0 }, columnNotes: [{ column: "weight" }] });
});

test("bodies that are not JSON get one note for all columns, and neither they nor a text keep a command out of the log", async () => {
  const { log, lines } = noted();
  using stage = await startTableStage({ log });
  await stage.setColumns("price:long,page:string");
  await stage.append("hello");
  await stage.flush();
  expect(await notesOf(stage)).toMatchObject([{ column: null, kind: "bodies", remedies: [] }]);
  for (const body of ["hello again", { price: "n/a" }, { price: 19.99 }, { price: 1234.5 }]) {
    await stage.append(body);
    await stage.flush();
  }
  expect(lines.filter(({ text }) => text.startsWith("warn: ")).map(({ fields }) => [fields.column, fields.remedy])).toEqual([
    [undefined, undefined],
    ["price", undefined],
    ["price", expect.stringContaining(WIDEN_PRICE)],
  ]);
});

test.each(["stream", "topic"])("the final export of a deleted %s logs its misfits, without a command for its name", async (kind) => {
  const { log, lines } = noted();
  using stage = await startTableStage({ log, format: null });
  if (kind === "topic") {
    await stage.wait(stage.core.cluster.delete("/s"));
    await stage.wait(stage.core.topics.create({ name: "/s", contentType: "text/plain", shape: { partitions: 2 } }));
  }
  await stage.setColumns("price:long");
  await stage.configure({ format: "iceberg" });
  await stage.append({ price: 19.99 });
  await stage.wait(stage.core.cluster.delete("/s"));
  const logged = lines.filter(({ text }) => text === "warn: values did not fit a typed column");
  expect(logged.map(({ fields }) => [fields.stream, fields.column, fields.remedy])).toEqual([["/s", "price", undefined]]);
});

/** An older release counts a misfit without marks, and this one then meets a body that is not JSON. */
async function countUnmarkedMisfit(stage: Stage): Promise<void> {
  await stage.setColumns("price:long");
  await stage.append({ price: 19.99 });
  {
    using _older = spyOn(MarkRecorder.prototype, "record").mockImplementation(async () => {});
    await stage.flush();
  }
  await stage.append("hello");
  await stage.flush();
}

test("misfits that an older release has counted in a table get their remedy from a backfill", async () => {
  using stage = await startTableStage();
  await countUnmarkedMisfit(stage);
  expect(await commandsOf(stage)).toEqual(["pico topic set /s --backfill"]);
  await backfill(stage, "price:long");
  expect(await commandsOf(stage)).toEqual([WIDEN_PRICE]);
});

test("misfits that an older release has counted in plain files are named without a guess or a command", async () => {
  using stage = await startTableStage({ format: "parquet" });
  await countUnmarkedMisfit(stage);
  const message = `the column price (long) is null for values that did not fit it; ${BODIES_KEPT}`;
  expect(await notesOf(stage)).toMatchObject([{ message, remedies: [] }]);
});

test("a timestamp column says in which unit it reads numbers, without a command, and nothing about dates", async () => {
  const { log, lines } = noted();
  using stage = await startTableStage({ log });
  await stage.setColumns("iso:timestamp,swift:timestamp,mixed:timestamp");
  await stage.append({ iso: "2030-01-31T12:00:00Z", swift: 917_000_000.5, mixed: 1_896_000_000_000 });
  await stage.flush();
  await stage.append({ swift: 917_000_001, mixed: "1896000000000000" });
  await stage.flush();
  expect(await notesOf(stage)).toMatchObject([
    { column: "swift", kind: "timeUnit", message: expect.stringContaining("reads numbers as seconds since 1970"), remedies: [] },
    { column: "mixed", kind: "timeUnit", message: expect.stringContaining("as milliseconds or microseconds since 1970"), remedies: [] },
  ]);
  const logged = lines.filter(({ text }) => text === "info: a typed column guessed the unit of a time");
  expect(logged.map(({ fields }) => fields.column)).toEqual(["swift", "mixed"]);
  await backfill(stage, "iso:timestamp,swift:decimal,mixed:long");
  expect(await notesOf(stage)).toEqual([]);
});

test("another node shows the remedy for the misfits of all partitions of a topic", async () => {
  await using cluster = new PayloadCluster();
  const topic = new PicoClient({ url: (await cluster.start()).url }).topic("/orders");
  await topic.create({ partitions: 2, files: "parquet" });
  await topic.updateSettings({ columns: [{ name: "price", type: "long" }] });
  await topic.partition(0).append('{"price":0.123456789012}');
  await topic.partition(1).append('{"price":19.99}');
  const { columnNotes } = await cluster.during(topic.flushFiles());
  expect(columnNotes?.[0]?.remedies.map(({ command }) => command)).toEqual([
    "pico topic set /orders --columns 'price_2=price:decimal(38,12)'",
    "pico topic set /orders --files iceberg --columns 'price:decimal(38,12)' --backfill",
  ]);
  expect(columnNotes?.[0]?.remedies[1]?.purpose).toStartWith("to stop writing plain files");
  const other = new PicoClient({ url: (await cluster.start(2)).url }).topic("/orders");
  expect((await cluster.during(other.settings())).filesStatus?.columnNotes).toEqual(columnNotes);
});
