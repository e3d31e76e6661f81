import { expect, test } from "bun:test";
import { join } from "node:path";

const { formatTableName, tableQueries } = await import(join(import.meta.dir, "../../public/app/pages/table-queries.js"));

function queriesOf(location: string, needsToken: boolean): string[] {
  return tableQueries({ table: ["shop", "clicks"], location }, "http://127.0.0.1:4437", needsToken).map(([, text]: string[]) => text);
}

test("every query of a table sends a token only if the node needs one", () => {
  expect(queriesOf("file:///files", true).map((query) => query.includes("PICO_TOKEN"))).toEqual([true, true, true]);
  expect(queriesOf("file:///files", true)[0]).not.toContain("authorization_type");
  expect(queriesOf("file:///files", false).join()).not.toMatch(/token/i);
});

test("Spark gets a client for S3 only if the table is in a bucket", () => {
  expect(queriesOf("s3://lake/files", false)[2]).toContain("iceberg-aws-bundle");
  expect(queriesOf("file:///files", false)[2]).not.toContain("iceberg-aws-bundle");
});

test.each(["v1.2", "main"])("DuckDB reads a table in the namespace %s by its location, because it cannot name it", (namespace) => {
  const [duckDb] = tableQueries({ table: [namespace, "clicks"], location: "file:///it's" }, "http://127.0.0.1:4437", false);
  expect(duckDb).toEqual(["DuckDB", "select * from iceberg_scan('file:///it''s') limit 100;"]);
});

test("a table's name shows which of its dots separate parts", () => {
  expect([formatTableName(["v1", "2", "clicks"]), formatTableName(["v1.2", "clicks"])]).toEqual(["v1.2.clicks", '"v1.2".clicks']);
});
