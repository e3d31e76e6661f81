/**
 * The server's CPU time for batches of JSON lines, beside the same events in the JSON batch format.
 *
 *   bun bench/lines.ts [--events 200000] [--rounds 5] [--source]
 *
 * It sends events of about 300 bytes in batches of 1,000 and of 10,000, and events of ten times that size in batches of 1,000. The forms take
 * turns on one server, after a round that warms it up. A ratio is the median of the rounds' ratios to the JSON batch without keys.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { utf8Encoder } from "../src/lib/bytes.ts";
import { PICO_JSON_BATCH_TYPE } from "../src/wire/header-names.ts";
import { EventSource } from "./breadth/events.ts";
import { describeMachine } from "./lib/machine.ts";
import { startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median, ratio } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

interface Event {
  readonly customer: string;
}

interface Form {
  readonly name: string;
  readonly query: string;
  readonly type: string;
  encode(events: readonly Event[]): string;
}

interface Shape {
  readonly name: string;
  readonly events: readonly Event[];
  /** What one event counts towards `--events`. */
  readonly weight: number;
}

const LINES = {
  type: "application/x-ndjson",
  encode: (events: readonly Event[]): string => events.map((event) => `${JSON.stringify(event)}\n`).join(""),
};
const FORMS: readonly Form[] = [
  {
    name: "JSON batch",
    query: "",
    type: PICO_JSON_BATCH_TYPE,
    encode: (events) => JSON.stringify({ records: events.map((event) => ({ body: JSON.stringify(event) })) }),
  },
  { name: "lines", query: "", ...LINES },
  { name: "lines with a key field", query: "?keyField=customer", ...LINES },
];

const { values } = parseArgs({
  options: {
    events: { type: "string", default: "200000" },
    rounds: { type: "string", default: "5" },
    source: { type: "boolean", default: false },
  },
});

function shapesOf(events: readonly Event[]): Shape[] {
  const large = Array.from(
    { length: 1000 },
    (_, at) => ({ ...events[10 * at], related: events.slice(10 * at + 1, 10 * at + 10) }) as Event,
  );
  return [
    { name: "1,000 x 300 B", events: events.slice(0, 1000), weight: 1 },
    { name: "10,000 x 300 B", events, weight: 1 },
    { name: "1,000 x 3 kB", events: large, weight: 10 },
  ];
}

async function send(url: string, init: RequestInit): Promise<Headers> {
  const response = await fetch(url, init);
  assert.ok(response.ok, await response.text());
  return response.headers;
}

/** Returns microseconds for each event. The stream is deleted afterwards, so that its upload does not count for the next form. */
async function measure(server: ServerProcess, url: string, form: Form, { events, weight }: Shape): Promise<number> {
  const body = utf8Encoder.encode(form.encode(events));
  const batchCount = Math.ceil(Number(values.events) / weight / events.length);
  await send(url, { method: "PUT", headers: { "content-type": "application/json" } });
  const cpuSeconds = startCpuMeter(server.pid);
  for (let batch = 1; batch <= batchCount; batch++) {
    const headers = await send(url + form.query, { method: "POST", headers: { "content-type": form.type }, body });
    assert.equal(Number(headers.get("pico-next-seq")), batch * events.length);
  }
  const microseconds = 1e6 * cpuSeconds();
  await send(url, { method: "DELETE" });
  return microseconds / (batchCount * events.length);
}

await using cleanup = new AsyncDisposableStack();
const directory = cleanup.adopt(makeTempDirectory(), removeDirectory);
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] });
const command = await subject.prepare(join(directory, "data"));
const server = cleanup.adopt(await ServerProcess.start(command, join(directory, "log")), (started) => started.kill());
const rows: string[][] = [];
for (const shape of shapesOf(new EventSource(1).first(10_000))) {
  const results = FORMS.map((form) => ({ form, costs: [] as number[] }));
  for (let round = 0; round <= Number(values.rounds); round++) {
    for (const { form, costs } of results) {
      const cost = await measure(server, `${command.endpoints.pico}/lines`, form, shape);
      if (round > 0) costs.push(cost);
    }
  }
  const floor = results[0]?.costs ?? [];
  for (const { form, costs } of results) rows.push([shape.name, form.name, median(costs).toFixed(2), ratio(costs, floor).toFixed(2)]);
}
for (const line of describeMachine()) console.log(line);
console.log(renderTable([["batch", "form", "server µs per event", "ratio"], ...rows]));
