/** Turns the costs of the rows into a table that is sorted by their ratios, and flags what stands out. */
import { MIB } from "../../src/lib/units.ts";
import { renderTable } from "../lib/report.ts";
import { type Cost, MEASURES, type Row } from "./row.ts";

/** The cost of a unit usually falls with the size, because the start and the warm-up count less. A smaller rise can be noise. */
const GROWTH_MAX = 1.5;

/** Work that has no input has no smaller size. */
export interface Costs {
  readonly smaller: Cost | null;
  readonly larger: Cost;
}

export interface Result {
  readonly row: Row;
  readonly costs: Costs;
  readonly floor: Cost;
}

export function ratioOf({ row, costs, floor }: Result): number {
  return perUnit(row, costs.larger) / perUnit(row, floor);
}

export function flagsOf({ row, costs: { smaller, larger } }: Result): string[] {
  const flags: string[] = [];
  const growth = smaller === null ? 1 : perUnit(row, larger) / perUnit(row, smaller);
  if (growth > GROWTH_MAX) flags.push(`each ${row.unit} costs ${format(growth)} times as much at ten times the size`);
  if (row.requestsMax !== undefined && requestsPerThousand(larger) > row.requestsMax) {
    flags.push(`a thousand take more than ${row.requestsMax} requests`);
  }
  return flags;
}

export function renderResults(results: readonly Result[]): string {
  const titles = ["row", "ratio", "measure", "smaller", "larger", "floor", "the floor is", "peak MiB", "requests/1,000"];
  const sorted = results.toSorted((left, right) => ratioOf(right) - ratioOf(left));
  const flags = sorted.flatMap((result) => flagsOf(result).map((flag) => `! ${result.row.name}: ${flag}`));
  return [renderTable([titles, ...sorted.map(toCells)]), "", ...(flags.length === 0 ? ["No row is flagged."] : flags)].join("\n");
}

function toCells(result: Result): string[] {
  const { row, costs, floor } = result;
  const peaks = [costs.smaller, costs.larger].flatMap((cost) => (cost?.peakBytes === undefined ? [] : [Math.round(cost.peakBytes / MIB)]));
  return [
    flagsOf(result).length === 0 ? row.name : `${row.name} !`,
    format(ratioOf(result)),
    `${row.measure}/${row.unit}`,
    ...[costs.smaller, costs.larger, floor].map((cost) => (cost === null ? "" : format(perUnit(row, cost)))),
    row.floor.name,
    peaks.join(", "),
    row.requestsMax === undefined ? "" : format(requestsPerThousand(costs.larger)),
  ];
}

function perUnit(row: Row, cost: Cost): number {
  return MEASURES[row.measure](cost) / cost.units;
}

function requestsPerThousand({ requests, units }: Cost): number {
  return (1000 * requests) / units;
}

function format(figure: number): string {
  return figure.toLocaleString("en-US", { maximumSignificantDigits: figure < 100 ? 2 : 3 });
}
