/** Records with a schema, through HTTP, the client and the command line of a real node. */

import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import type { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readRegistryConfig } from "../../../src/cli/server/serve-registry.ts";
import { connectToRegistry } from "../../../src/io/registry-connection.ts";
import { avroRecord, FakeRegistry, framed } from "../../services/schemas/fake-registry.ts";
import { eventually } from "../../support/eventually.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const registry = new FakeRegistry();
const server = registry.listen();
afterAll(() => server.stop(true));
const { client, pathOf, pico, succeed, url } = useFileCommands(["--schema-registry", server.url.href]);

const price = { type: "bytes", logicalType: "decimal", precision: 6, scale: 2 };
const [keyId, firstId] = [registry.add({ type: "long" }), registry.add(avroRecord("Order", { id: "long", price }))];
const secondId = registry.add(avroRecord("Order", { id: "long", day: ["null", { type: "int", logicalType: "date" }] }));
const RECORDS = [framed(firstId, 2n ** 60n + 1n, 1, [100]), framed(secondId, 2, 0)].map((body) => ({ key: framed(keyId, 7), body }));
const JSONS = ['{"id":1152921504606846977,"price":1.00}', '{"id":2,"day":null}'];

test.each([1, 2])("with %d partitions, every kind of read decodes", async (partitions) => {
  const name = `/read-${partitions}`;
  await succeed(`create ${name} --value-format registry --key-format registry${partitions > 1 ? " --partitions 2" : ""}`);
  const topic = client().topic(name);
  await topic.append(RECORDS);
  expect(await (await fetch(`${url()}${name}?seq=0&decode=true`)).text()).toContain(`"decoded_key":7,"decoded":${JSONS[0]}},{`);
  expect(await (await fetch(`${url()}${name}?seq=0`)).text()).not.toContain("decoded");
  for (const flags of ["", " --group g"]) expect((await succeed(`read ${name} --raw${flags}`)).output).toBe(`${JSONS.join("\n")}\n`);
  expect((await succeed(`read ${name} --json`)).output).toContain(`"decoded":${JSONS[0]}}\n`);
  expect((await succeed(`read ${name} --no-decode`)).output).toContain("<16 bytes>");
  for (const live of ["sse", "long-poll"] as const) {
    const records = topic.records({ from: { last: 1 }, live, decode: true })[Symbol.asyncIterator]();
    await records.next();
    const next = records.next();
    // The reader must wait for a new schema, and not pass its record by.
    const id = registry.add({ type: "string" });
    registry.fault = 503;
    await topic.append([{ key: framed(keyId, 7), body: framed(id, live) }]);
    await eventually("a lookup", async () => registry.requests.includes(`/schemas/ids/${id}?subject=read-${partitions}-value`));
    expect((await fetch(`${url()}${name}?seq=0&decode=true&live=${live}`)).status).toBe(503);
    registry.fault = null;
    expect((await next).value?.json()).toBe(live);
    await records.return?.();
  }
  await topic.append([{ key: "k", body: framed(firstId) }]);
  expect((await succeed(`read ${name}`)).errors).toContain(`cannot be decoded with the schema ${firstId}`);
  for (const query of ["decode=yes", "decode=true&format=raw"]) expect((await fetch(`${url()}${name}?${query}`)).status).toBe(400);
});

test("auto takes the types from all schemas, and a backfill changes one", async () => {
  await succeed("create /orders");
  await client().topic("/orders").append(RECORDS);
  expect((await pico("topic set /orders --columns auto")).errors).toContain("add --value-format registry");
  expect((await pico("topic set /orders --backfill")).errors).toContain("has none turned on");
  const { output } = await succeed("topic set /orders --value-format registry --files iceberg --columns auto");
  expect(output).toContain("columns=id:long,price:decimal(6,2),day:date\n");
  await succeed("topic flush /orders");
  expect(registry.requests).toContain(`/schemas/ids/${firstId}?subject=orders-value`);
  expect((await succeed("topic set /orders --columns _id:long")).errors).toContain("the column id takes _id instead of id");
  expect((await succeed("topic set /orders --columns id:long")).output).toContain("columns=id:long,");
  expect((await pico("topic set /orders --columns id:boolean")).errors).toContain("--backfill");
  await succeed("topic set /orders --columns id:boolean --backfill");
  await eventually("the backfill", async () => !(await succeed("topic describe /orders")).output.includes("backfill-done"));
  expect((await succeed("topic describe /orders")).output).toContain("files-misfits=id:2\n");
});

test.each(["jsonl", "parquet"])("an export as %s has the JSON, and is imported as the original bytes", async (format) => {
  await succeed(`create /${format} --value-format registry --key-format registry`);
  await client().topic(`/${format}`).append(RECORDS);
  const path = (await succeed(`export /${format} --format ${format} --output ${pathOf(format)}`)).output.trim();
  const file = Bun.file(path);
  const values =
    format === "jsonl"
      ? Bun.JSONL.parse(await file.text()).map((row) => Reflect.get(Object(row), "value"))
      : (await readParquetColumns(await file.bytes())).get(7);
  expect(values).toEqual(JSONS.map((json) => JSON.parse(json)));
  await succeed(`create /${format}-copy`);
  await succeed(`import /${format}-copy ${path}`);
  const { records } = await client().topic(`/${format}-copy`).read({ from: "start" });
  expect(records.map(({ key, body }) => ({ key, body }))).toEqual(RECORDS);
});

test.each([
  ["key:sécret", "Basic a2V5OnPDqWNyZXQ="],
  ["Bearer a.b", "Bearer a.b"],
])("the credentials %p reach the registry, and are refused in its URL", async (secret, header) => {
  using guarded = registry.listen(header);
  const values = { text: () => ({ text: guarded.url.href }), processEnvironment: { PICO_SCHEMA_REGISTRY_AUTH: secret } };
  const config = readRegistryConfig(values as unknown as FlagValues);
  expect(await (config && connectToRegistry(config).get("/schemas/ids/1"))).toMatchObject({ status: 200 });
  const { errors } = await pico(`serve --schema-registry http://user:hidden@${guarded.url.host}`);
  expect([errors.includes("PICO_SCHEMA_REGISTRY_AUTH"), errors.includes("hidden")]).toEqual([true, false]);
});
