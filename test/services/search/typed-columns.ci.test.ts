/** A condition finds the same records as it does on a typed column. `test/e2e/interop/files` asks DuckDB the same. */
import { expect, test } from "bun:test";
import { ColumnExtractor } from "../../../src/services/export/formats/column-extractor.ts";
import { type ColumnValue, converterOf } from "../../../src/services/values/column-values.ts";
import { plainRecord } from "../../engine/records/record-fixtures.ts";
import { extractColumns } from "../../support/extracted-columns.ts";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { matching } from "./filter-results.ts";
import { PATH, TYPES, type TypedCondition, typedCases } from "./typed-cases.ts";

const SEED_COUNT = IS_LONG_RUN ? 25 : 8;

function holds(left: ColumnValue, operator: TypedCondition["operator"], right: ColumnValue): boolean {
  const isText = typeof left === "string" && typeof right === "string";
  const order = isText ? Buffer.compare(Buffer.from(left), Buffer.from(right)) : Number(left > right) - Number(left < right);
  return { "=": order === 0, "!=": order !== 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0 }[operator];
}

test.each([...TYPES])(
  "random conditions find the rows of a %s column",
  (type) => {
    for (let seed = 1; seed <= SEED_COUNT; seed++) {
      const { bodies, conditions } = typedCases(type, new SeededRandom(seed));
      const extractor = new ColumnExtractor([{ id: 1, name: "field", path: PATH, type }]);
      const [column = []] = extractColumns(extractor, bodies.map(plainRecord));
      expect(extractor.misfits).toEqual([]);
      for (const { term, operator, literal } of conditions) {
        const wanted = converterOf(type)(JSON.stringify(literal));
        if (wanted === null) throw new Error(`${literal} does not fit a ${type}`);
        const rows = bodies.filter((_, at) => column[at] != null && holds(column[at], operator, wanted));
        expect({ seed, term, found: matching({ where: [term] }, bodies) }).toEqual({ seed, term, found: rows });
      }
    }
  },
  120_000,
);
