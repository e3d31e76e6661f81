import { expect, test } from "bun:test";
import { ListRanking } from "../../public/app/pages/list-ranking.js";

interface Row {
  readonly item: number;
  readonly bound: number | undefined;
  readonly value: number;
  summary?: number;
}

const COLUMNS = [
  { key: "name", value: ({ item }: Row) => item },
  { key: "dead", value: ({ summary }: Row) => summary, atMost: ({ bound }: Row) => bound },
];

async function firstPage(rows: Row[], order: string, checksMax: number) {
  const ranking = new ListRanking(rows, COLUMNS, order);
  await ranking.establish(2, checksMax, async (open: Row[]) => {
    for (const row of open) row.summary = row.value;
  });
  const page = ranking.page(0, 2);
  const checked = rows.filter(({ summary }) => summary !== undefined).map(({ item }) => item);
  return { items: page.rows.map(({ item }: Row) => item), uncheckedCount: page.uncheckedCount, checked };
}

function rowsOf(values: readonly number[], bounds: readonly number[] = []): Row[] {
  return values.map((value, item) => ({ item, value, bound: bounds[item] }));
}

test("a ranking checks rows until no bound can beat the page, even if the largest bound is far too high", async () => {
  const rows = rowsOf([0, 1, 0, 5, 7], [0, 1, 90, 5, 8]);
  expect(await firstPage(rows, "-dead", 10)).toEqual({ items: [4, 3], uncheckedCount: 0, checked: [2, 3, 4] });
});

test("an ascending ranking needs no check of the rows whose bound is zero", async () => {
  expect(await firstPage(rowsOf([3, 0, 0, 4], [3, 0, 0, 4]), "dead", 10)).toEqual({ items: [1, 2], uncheckedCount: 0, checked: [0] });
});

test("a ranking that runs out of checks counts the rows that may belong on the page", async () => {
  expect(await firstPage(rowsOf([1, 3, 2, 9, 8]), "-dead", 3)).toEqual({ items: [1, 2], uncheckedCount: 2, checked: [0, 1, 2] });
});
