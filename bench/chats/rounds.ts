/** Lets the subjects of a comparison take turns, and prints their medians beside their ratios to the first. */
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread } from "../lib/statistics.ts";

/** The figures of one turn, by the title of their column. */
export type Figures = Readonly<Record<string, number>>;

export interface Contender {
  readonly label: string;
  measure(): Promise<Figures>;
}

export interface Rounds {
  readonly count: number;
  /** Rounds before those, which only warm up the compilers. */
  readonly warmUpCount: number;
}

/** Each round starts with another contender, so that none always runs beside the same one's background work. */
export async function compare(title: string, contenders: readonly Contender[], { count, warmUpCount }: Rounds): Promise<void> {
  const results = contenders.map((contender) => ({ contender, turns: [] as Figures[] }));
  for (let round = 0; round < warmUpCount + count; round++) {
    const first = round % results.length;
    for (const { contender, turns } of [...results.slice(first), ...results.slice(0, first)]) {
      const figures = await contender.measure();
      if (round >= warmUpCount) turns.push(figures);
    }
  }
  const references = results[0]?.turns ?? [];
  const columns = Object.keys(references[0] ?? {});
  const rows = results.map(({ contender, turns }) => [contender.label, ...columns.flatMap((column) => cellsOf(column, turns, references))]);
  console.log(`${renderTable([[title, ...columns.flatMap((column) => [column, "ratio"])], ...rows])}\n`);
}

function cellsOf(column: string, turns: readonly Figures[], references: readonly Figures[]): string[] {
  const valuesOf = (figures: readonly Figures[]): number[] => figures.map((turn) => turn[column] ?? Number.NaN);
  const values = valuesOf(turns);
  const middle = median(values);
  return [
    `${middle.toFixed(middle < 100 ? 1 : 0)} ± ${Math.round(100 * spread(values))} %`,
    ratio(values, valuesOf(references)).toFixed(2),
  ];
}
