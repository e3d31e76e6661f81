import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ENDINGS } from "../../../src/services/queues/endings/endings.ts";

function documentedRows() {
  const page = readFileSync(join(import.meta.dir, "../../../docs/reference/queues.md"), "utf8");
  const section = page.slice(page.indexOf("### Endings"), page.indexOf("## Schedules"));
  const [, , ...rows] = section.split("\n").filter((line) => line.startsWith("|"));
  return rows.map((row) => {
    const [, cause, _when, ...cells] = row.split("|").map((cell) => cell.trim().replaceAll("`", ""));
    return [cause, ...cells.slice(0, -1)];
  });
}

test("the reference has the same table of endings as the code", () => {
  const rows = Object.entries(ENDINGS).map(([cause, { outcome, freesId, event, total, resultWins, keepsSteps }]) => [
    cause,
    outcome ?? "",
    freesId ? "yes" : "no",
    event === "dead" ? "dead" : "removed",
    total ?? "",
    resultWins ? "yes" : "",
    keepsSteps ? "yes" : "",
  ]);
  expect(documentedRows()).toEqual(rows);
});
