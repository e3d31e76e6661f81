/** Lets the subjects of a comparison take turns, and prints their medians beside their ratios to the first. */
import { renderTable } from "../lib/report.ts";
import { median, spread } from "../lib/statistics.ts";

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
  /** The contenders run at the same time, so a change in the machine's speed affects them alike. That suits CPU time, but not delays. */
  readonly isSimultaneous?: boolean;
}

/** Each round starts with another contender, so that none always runs beside the same one's background work. */
export async function compare(title: string, contenders: readonly Contender[], rounds: Rounds): Promise<void> {
  const results = contenders.map((contender) => ({ contender, turns: [] as Figures[] }));
  for (let round = 0; round < rounds.warmUpCount + rounds.count; round++) {
    const takeTurn = async ({ contender, turns }: (typeof results)[number]): Promise<void> => {
      const figures = await contender.measure().catch((error: unknown): Figures => {
        // An overloaded contender must not cost the others their figures.
        console.error(`${title}: ${contender.label} failed:`, error);
        process.exitCode = 1;
        return {};
      });
      if (round >= rounds.warmUpCount) turns.push(figures);
    };
    const first = round % results.length;
    if (rounds.isSimultaneous === true) await Promise.all(results.map(takeTurn));
    else for (const result of [...results.slice(first), ...results.slice(0, first)]) await takeTurn(result);
  }
  const references = results[0]?.turns ?? [];
  const columns = [...new Set(results.flatMap(({ turns }) => turns.flatMap(Object.keys)))];
  const rows = results.map(({ contender, turns }) => [contender.label, ...columns.flatMap((column) => cellsOf(column, turns, references))]);
  console.log(`${renderTable([[title, ...columns.flatMap((column) => [column, "ratio"])], ...rows])}\n`);
}

function cellsOf(column: string, turns: readonly Figures[], references: readonly Figures[]): string[] {
  const valuesOf = (figures: readonly Figures[]): number[] => figures.map((turn) => turn[column] ?? Number.NaN);
  const values = valuesOf(turns);
  const ratios = valuesOf(references).map((reference, round) => (values[round] ?? Number.NaN) / reference);
  return [cellOf(values, median(values) < 100 ? 1 : 0), cellOf(ratios, 2)];
}

function cellOf(values: readonly number[], digits: number): string {
  if (values.some(Number.isNaN)) return "-";
  return `${median(values).toFixed(digits)} ± ${Math.round(100 * spread(values))} %`;
}
