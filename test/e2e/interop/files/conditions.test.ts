/** A search finds the records that DuckDB finds with the same condition on a typed column of their Parquet file. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { loadEncoder } from "../../../../src/services/export/formats/load-encoder.ts";
import { plainRecord, stored } from "../../../engine/records/record-fixtures.ts";
import { resultsOf } from "../../../services/search/filter-results.ts";
import { PATH, TYPES, typedCases } from "../../../services/search/typed-cases.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { installPackages, runScript } from "./python.ts";

const SEED_COUNT = 3;
const SQL_TYPES: Readonly<Record<string, string>> = { timestamp: "timestamptz", timestamp_ntz: "timestamp" };
const directory = mkdtempSync(join(tmpdir(), "pico-conditions-"));
beforeAll(installPackages, 480_000);
afterAll(() => rmSync(directory, { recursive: true }));

test("random conditions on every type find the same records", async () => {
  const createEncoder = await loadEncoder("parquet");
  const statements: string[] = [];
  const searches: { term: string; offsets: number[] }[] = [];
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    for (const type of TYPES) {
      const { bodies, conditions } = typedCases(type, new SeededRandom(seed));
      const records = stored(0, 0, bodies.map(plainRecord));
      const columns = [{ id: 100, name: "field", path: PATH, type }];
      const encoder = createEncoder({ contentType: "application/json", segment: 0, columns });
      const path = join(directory, `${statements.length}.parquet`);
      writeFileSync(path, concatBytes([...records.map((record) => encoder.add(record)), encoder.finish()]));
      const lists = conditions.map(({ term, operator, literal }) => {
        searches.push({ term, offsets: resultsOf({ where: [term] }, records).flatMap((result, at) => (result === "match" ? [at] : [])) });
        return `list(seq order by seq) filter (field ${operator} '${literal}'::${SQL_TYPES[type] ?? type})`;
      });
      statements.push(`select ${lists.join(", ")} from '${path}'`);
    }
  }
  const rows: (number[] | null)[][][] = JSON.parse(await runScript("query.py", ...statements));
  expect(searches).toEqual(rows.flat(2).map((offsets, at) => ({ term: searches[at]?.term ?? "", offsets: offsets ?? [] })));
}, 120_000);
