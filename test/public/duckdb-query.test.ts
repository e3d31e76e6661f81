import { expect, test } from "bun:test";
import { join } from "node:path";

const { duckDbQuery } = await import(join(import.meta.dir, "../../public/app/pages/duckdb-query.js"));

const configOf = (prefixedColumns: string[] = []) => ({ files: "parquet", filesStatus: { location: "s3://lake/orders", prefixedColumns } });

test("the query of a topic selects the files of its own segments", () => {
  expect(duckDbQuery(configOf(), { sources: ["5f0c2a9e-7", "5f0c2a9e-12"], removedSourcesSinceMs: null })).toBe(
    "select * from read_parquet('s3://lake/orders/date=*/5f0c2a9e-*.parquet', union_by_name = true, filename = 'pico_file')\n" +
      "where regexp_matches(parse_filename(pico_file), '^5f0c2a9e-(7|12)-') limit 100;",
  );
});

test("the rows of removed segments are selected by the time of their append", () => {
  const query = duckDbQuery(configOf(["timestamp"]), { sources: ["5f0c2a9e-7"], removedSourcesSinceMs: 1000 });
  expect(query).toEndWith(`'^5f0c2a9e-(7)-') or epoch_ms(pico_timestamp) >= 1000 limit 100;`);
});
