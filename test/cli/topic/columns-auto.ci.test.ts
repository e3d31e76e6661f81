/** What `--columns auto` does with columns that exist, and what it says about the fields that it does not take. */
import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import { MIB } from "../../../src/lib/units.ts";
import { avroRecord, FakeRegistry, framed } from "../../services/schemas/fake-registry.ts";
import { eventually } from "../../support/eventually.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const registry = new FakeRegistry();
const server = registry.listen();
afterAll(() => server.stop(true));
const { client, succeed, url, write } = useFileCommands(["--schema-registry", server.url.href]);

const decimal = (precision: number, scale: number) => ({ type: "bytes", logicalType: "decimal", precision, scale });

async function append(name: string, ...bodies: readonly (string | Uint8Array)[]): Promise<void> {
  await client()
    .topic(name)
    .append(bodies.map((body) => ({ body })));
}

async function misfitsOf(name: string): Promise<unknown> {
  const topic = client().topic(name);
  await topic.flushFiles();
  await eventually("the backfill", async () => (await topic.settings()).filesStatus?.backfill === undefined);
  return (await topic.settings()).filesStatus?.misfits;
}

/** Makes a table from an order, and then appends one with a wider schema. */
async function widenSchema(name: string, columns: string): Promise<void> {
  const first = registry.add(avroRecord("Order", { weight: "int", price: decimal(6, 2), total: decimal(64, 2) }));
  const second = registry.add(avroRecord("Order", { weight: "double", price: decimal(12, 2), total: decimal(64, 2) }));
  await succeed(`create ${name} --value-format registry`);
  await append(name, framed(first, 1, 1, [100], 1, [100]));
  const { output } = await succeed(`topic set ${name} --files iceberg --columns ${columns}`);
  expect(output).toContain("columns=weight:long,price:decimal(6,2),total:decimal(38,2)\n");
  await append(name, framed(second, new Uint8Array(Float64Array.of(1.5).buffer), 4, [1, 0, 0, 0], 1, [100]));
}

test("the columns that auto has taken from a schema widen by themselves", async () => {
  await widenSchema("/guessed", "auto");
  expect(await misfitsOf("/guessed")).toEqual({ weight: 0, price: 0, total: 0 });
  const { output } = await succeed("topic describe /guessed");
  expect(output).toContain("columns=weight:decimal(38,9),price:decimal(38,9),total:decimal(38,2)\n");
});

test("after a schema has widened, auto names the stated columns, and with a backfill widens those that lose nothing", async () => {
  await widenSchema("/orders", "weight:long,price:decimal(6,2),total:decimal(38,2)");
  expect(await misfitsOf("/orders")).toEqual({ weight: 1, price: 1, total: 0 });

  const named = await succeed("topic set /orders --columns auto");
  expect(named.errors).toContain("column price (decimal(6,2)) is too narrow now; pass --columns 'price:decimal(12,2)' --backfill\n");
  expect(named.output).toContain("columns=weight:long,price:decimal(6,2),");
  const widened = await succeed("topic set /orders --columns auto --backfill");
  expect(widened.errors).toContain("widened the column price from decimal(6,2) to decimal(12,2)\n");
  expect(widened.errors).toContain("pass --columns weight:double --backfill, which rounds any earlier integer above 2^53\n");
  expect(widened.output).toContain("columns=weight:long,price:decimal(12,2),total:decimal(38,2)\n");
  await succeed("topic set /orders --columns weight:double --backfill");
  expect(await misfitsOf("/orders")).toEqual({ weight: 0, price: 0, total: 0 });
});

test("a backfill keeps a decimal whose stored values might not fit the wider one", async () => {
  await succeed("create /huge --files iceberg --columns v:decimal");
  await append("/huge", `{"v":${10n ** 22n}}`, ...Array.from({ length: 1000 }, () => '{"v":0.30000000000000004}'));
  const { output, errors } = await succeed("topic set /huge --columns auto --backfill");
  expect(output).toContain("columns=v:decimal(38,9)\n");
  expect(errors).toContain(
    "'v:decimal(38,17)' --backfill, which turns any earlier value with more than 21 digits before the point into null\n",
  );
});

test("a stray text among imported prices keeps the hint about decimals", async () => {
  write("stray.csv", "total\n9.50\nn/a\n100.00\n");
  await succeed("create /stray");
  await succeed("import /stray stray.csv");
  const { errors } = await succeed("topic set /stray --files iceberg --columns auto");
  expect(errors).toContain(
    `has numbers, which sort as text, and 1 other value, such as "n/a"; pass --columns 'total:decimal(38,9)' --backfill`,
  );
});

test("a stray text makes no column of numbers a string, and a dropped column stays dropped", async () => {
  await succeed("create /prices --files iceberg --columns cost=price:long,gone:long");
  await append("/prices", '{"price":10,"gone":0.5}', '{"price":19.99}', '{"price":"n/a"}');
  const { output, errors } = await succeed("topic set /prices --columns auto --drop-columns gone --backfill");
  expect(output).toContain("columns=cost=price:decimal(38,9)\n");
  expect(errors).toContain(`column cost (decimal(38,9)) does not hold 1 value, such as "n/a"; pass --columns cost_2=price:string\n`);
});

test("for plain files the remedy is a second column, which ends the note", async () => {
  await succeed("create /plain --files parquet --columns price:long");
  await append("/plain", '{"price":19.99}');
  expect((await succeed("topic set /plain --columns auto")).errors).toContain("pass --columns 'price_2=price:decimal(38,9)'\n");
  await succeed("topic set /plain --columns price_2=price:decimal");
  expect((await succeed("topic set /plain --columns auto")).errors).toBe("pico: from the latest JSON object, chose no new column\n");
});

test("a sample of large records has the newest", async () => {
  await succeed("create /large --files parquet --columns n:long");
  const text = "x".repeat(MIB);
  for (let n = 0; n < 18; n++) await append("/large", JSON.stringify({ n, text }));
  await append("/large", '{"n":0.5}');
  expect((await succeed("topic set /large --columns auto --files off")).errors).toContain("column n (long) is too narrow");
});

test("the blank cells of an imported file change no type and are no misfits, and its numbers are named", async () => {
  write("sales.csv", "id,at,day,paid,total\n007,2030-01-31T12:00:00Z,2030-01-31,true,9.50\n008,, ,,\n009,,,false,100.00\n");
  await succeed("create /sales");
  await succeed("import /sales sales.csv");
  const { output, errors } = await succeed("topic set /sales --files iceberg --columns auto");
  expect(output).toContain("columns=id:string,at:timestamp,day:date,paid:boolean,total:string\n");
  expect(errors).toContain("column total (string) has only numbers, which sort as text; pass --columns 'total:decimal(38,9)' --backfill\n");
  await succeed("topic set /sales --columns total:decimal --backfill");
  expect(await misfitsOf("/sales")).toEqual({ id: 0, at: 0, day: 0, paid: 0, total: 0 });
});

test("every field that is left out is named, with the reason", async () => {
  const fields = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`f${at}`, at]));
  await succeed("create /wide");
  await append("/wide", JSON.stringify({ ...fields, rare: 1, none: null, "a[0]": 1 }), JSON.stringify(fields));
  const { errors } = await succeed("topic set /wide --columns auto");
  expect(errors).toContain("left out 1 field, because the limit is 100 columns: rare;");
  expect(errors).toContain("left out 1 field, because the sample has only null there: none;");
  expect(errors).toContain("left out 1 field, because a column cannot have such a path: a[0];");
});

test("a field that another one hides is named", async () => {
  await succeed("create /twice");
  await append("/twice", '{"a.b":1,"a":{"b":2}}');
  expect((await succeed("topic set /twice --columns auto")).errors).toContain(
    "because a later field of the same body has the same path: a.b;",
  );
});

test("HTTP says where auto is", async () => {
  await succeed("create /http");
  const response = await fetch(`${url()}/_streams/http`, { method: "PATCH", body: '{"columns":"auto"}' });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("pico topic set --columns auto")]);
});
