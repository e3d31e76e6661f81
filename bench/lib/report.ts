/** The tables of the HTTP benchmark. */
import { median, ratio, spread } from "./statistics.ts";
import type { Protocol } from "./stream-client.ts";
import type { SubjectId } from "./subjects.ts";
import type { Stats, Workload } from "./workloads.ts";

/** Ratios are relative to this server, which speaks only Durable Streams. */
const REFERENCE: SubjectId = "rust";

export interface MeasuredTarget {
  readonly subject: SubjectId;
  readonly protocol: Protocol;
  /** The workload's stats for each round, plus `cpu`: the server's CPU time per operation, in microseconds. */
  readonly rounds: Stats[];
  /** The error if the server failed under load, otherwise null. */
  failure: string | null;
}

/** What `--json` writes, by the id of the workload. */
export type HttpResults = Record<string, readonly MeasuredTarget[]>;

/** Renders the workload's title and a Markdown table. */
export function renderWorkload(workload: Workload, targets: readonly MeasuredTarget[]): string {
  const reference = targets.find(({ subject, failure }) => subject === REFERENCE && failure === null);
  const bare = targets.find(({ subject, failure }) => subject === "bare" && failure === null);
  const names = workload.stats.map(({ name, unit }) => `${name} ${unit}`);
  const columns = [
    "server",
    ...names.flatMap((name) => [name, "±", `x ${REFERENCE}`]),
    "cpu µs/op",
    ...(bare === undefined ? [] : ["x bare"]),
  ];
  const rows = targets
    .filter(({ failure }) => failure === null)
    .map((target) => {
      const label = labelOf(target);
      const cells = workload.stats.flatMap(({ name }) => {
        const values = valuesOf(target, name);
        const references = reference === undefined ? [] : valuesOf(reference, name);
        const share = references.length === 0 ? "-" : ratio(values, references).toFixed(2);
        return [formatValue(median(values)), `${Math.round(spread(values) * 100)} %`, share];
      });
      const cpu = valuesOf(target, "cpu");
      return [label, ...cells, median(cpu).toFixed(1), ...(bare === undefined ? [] : [ratio(cpu, valuesOf(bare, "cpu")).toFixed(2)])];
    });
  const failures = targets.filter(({ failure }) => failure !== null).map((target) => `\n${labelOf(target)} failed: ${target.failure}`);
  return `${workload.title} [${workload.id}]\n\n${renderTable([columns, ...rows])}${failures.join("")}`;
}

export function renderTable(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  const lines = rows.map((row) => `| ${row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(" | ")} |`);
  lines.splice(1, 0, `| ${widths.map((width) => "-".repeat(width)).join(" | ")} |`);
  return lines.join("\n");
}

function labelOf({ subject, protocol }: MeasuredTarget): string {
  return `${subject}${protocol === "pico" ? " (Pico)" : ""}`;
}

export function valuesOf(target: MeasuredTarget, name: string): readonly number[] {
  return target.rounds.map((stats) => stats[name] ?? Number.NaN);
}

function formatValue(value: number): string {
  return value >= 100 ? Math.round(value).toString() : value.toFixed(value >= 10 ? 1 : 3);
}
