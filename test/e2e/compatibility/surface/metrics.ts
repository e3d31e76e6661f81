/** Metric names with their types, labels and label values, from `/metrics`. */
import type { Surface } from "./facts.ts";

/** Labels whose values identify a build or a directory, or are histogram bounds. */
const VARYING_LABELS = /^(le|version|bun|path)$/;
/** It has a value only for the loops that have already run. */
const VARYING_METRIC = "pico_loop_last_success_timestamp_seconds";

export async function metricsSurface(adminUrl: string): Promise<Surface> {
  const surface: Surface = {};
  let facts: string[] = [];
  for (const line of (await (await fetch(`${adminUrl}/metrics`)).text()).split("\n")) {
    const [, name, type] = /^# TYPE (\S+) (\S+)/.exec(line) ?? [];
    if (name !== undefined) {
      facts = [`type ${type}`];
      surface[name] = facts;
    }
    if (line.startsWith("#")) continue;
    for (const [, label = "", value] of line.matchAll(/(\w+)="([^"]*)"/g))
      facts.push(VARYING_LABELS.test(label) || line.startsWith(VARYING_METRIC) ? label : `${label}=${value}`);
  }
  return surface;
}
