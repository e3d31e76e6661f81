/**
 * Prints what merging costs under modelled loads, with the planner of 0.4.0 and the current one. It starts no server.
 *
 *   bun bench/merge-model.ts
 */
import { type Counts, countsOf, LOADS } from "../test/engine/merging/model-loads.ts";
import { renderTable } from "./lib/report.ts";

const COLUMNS: Record<string, (counts: Counts) => string> = {
  rewrites: ({ rewritesPerByte }) => rewritesPerByte.toFixed(2),
  objects: ({ objects }) => String(objects),
  "peak entries": ({ entriesPeak }) => String(entriesPeak),
  PUTs: ({ puts }) => String(puts),
  GETs: ({ gets }) => String(gets),
  "USD/month": ({ usdPerMonth }) => usdPerMonth.toFixed(2),
  "loaded: GETs/stream": ({ loaded }) => loaded.getsPerStream.toFixed(0),
  "GETs/MiB": ({ loaded }) => loaded.getsPerMib.toFixed(2),
  "at rest: GETs/stream": ({ atRest }) => atRest.getsPerStream.toFixed(0),
  "GETs/MiB at rest": ({ atRest }) => atRest.getsPerMib.toFixed(2),
};

const rows = Object.entries(LOADS).map(([name, load]) => {
  const both = [countsOf(load, "released"), countsOf(load, "current")];
  return [name, ...Object.values(COLUMNS).map((format) => both.map(format).join("; "))];
});
console.log(renderTable([["load: 0.4.0; current", ...Object.keys(COLUMNS)], ...rows]));
