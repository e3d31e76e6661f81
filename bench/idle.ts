/**
 * CPU and memory of an idle node with default settings, beside a Bun server that does nothing, and one that only polls a database
 * and sends heartbeats as a node does.
 *
 *   bun bench/idle.ts [--settle 240] [--seconds 60] [--baseline CHECKOUT] [--json FILE]
 *
 * All servers idle at the same time. The runtime compiles and collects garbage for over three minutes after a start, so that time is reported
 * separately. Resident memory includes pages of the executable, which the kernel can drop; private memory does not. Each server
 * runs a copy of its executable that is not cached, so its start includes reading that from the disk.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../scripts/free-port.ts";
import { MIB } from "../src/lib/units.ts";
import { BASELINE_OPTIONS, baselineOf, baselineServer } from "./lib/checkouts.ts";
import { describeMachine } from "./lib/machine.ts";
import { memoryBytesOf, startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, type ServerCommand, ServerProcess } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";
import { makeUncachedCopy } from "./lib/uncached-copy.ts";

interface IdleSubject {
  readonly id: string;
  readonly description: string;
  prepare(directory: string): Promise<ServerCommand>;
}

interface IdleWindow {
  /** Of one core, by all threads. */
  readonly cpuPercent: number;
  /** Medians of one sample a second. */
  readonly residentMib: number;
  readonly privateMib: number;
}

function bareServer(id: string, description: string, argumentsFor: (port: number, path: string) => readonly string[]): IdleSubject {
  return {
    id,
    description,
    async prepare(path) {
      const port = await freePort();
      return { command: [process.execPath, ...argumentsFor(port, path)], probe: { url: `http://127.0.0.1:${port}`, expects: "ready" } };
    },
  };
}

async function watch(pid: number, seconds: number): Promise<IdleWindow> {
  const startedMs = performance.now();
  const cpuSeconds = startCpuMeter(pid);
  const resident: number[] = [];
  const anonymous: number[] = [];
  do {
    await Bun.sleep(1000);
    // The runtime's helper threads end when they are idle, so the meter must see them often.
    cpuSeconds();
    resident.push(memoryBytesOf(pid, "VmRSS") / MIB);
    anonymous.push(memoryBytesOf(pid, "RssAnon") / MIB);
  } while (resident.length < seconds);
  const cpuPercent = (100 * cpuSeconds()) / ((performance.now() - startedMs) / 1000);
  return { cpuPercent, residentMib: median(resident), privateMib: median(anonymous) };
}

const { values } = parseArgs({
  options: {
    settle: { type: "string", default: "240" },
    seconds: { type: "string", default: "60" },
    ...BASELINE_OPTIONS,
    json: { type: "string" },
  },
});
const baseline = baselineOf(values);
const subjects: readonly IdleSubject[] = [
  ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: false, flags: [] }),
  ...(baseline === null ? [] : [baselineServer(baseline)]),
  bareServer("bare", `Bun.serve on Bun ${Bun.version}`, (port) => [
    "--eval",
    `Bun.serve({ hostname: "127.0.0.1", port: ${port}, fetch: () => new Response() })`,
  ]),
  bareServer("bare-poll", "the same with a worker that reads SQLite four times a second, and commits once a second", (port, path) => [
    join(import.meta.dir, "lib/bare-poll.ts"),
    String(port),
    path,
  ]),
];
const header = [...describeMachine("none"), ...subjects.map(({ id, description }) => `${id}: ${description}`)];
console.log(`${header.join("\n")}\n`);

const directory = makeTempDirectory();
const servers: { readonly id: string; readonly process: ServerProcess }[] = [];
try {
  for (const { id, prepare } of subjects) {
    const { command, probe } = await prepare(join(directory, id));
    const [executable = "", ...words] = command;
    const uncached = { command: [await makeUncachedCopy(executable, directory), ...words], probe };
    servers.push({ id, process: await ServerProcess.start(uncached, join(directory, `${id}.log`)) });
  }
  const results = await Promise.all(
    servers.map(async ({ id, process: { pid, readyMs } }) => ({
      server: id,
      readyMs,
      settling: await watch(pid, Number(values.settle)),
      settled: await watch(pid, Number(values.seconds)),
    })),
  );
  const rows = results.map(({ server, readyMs, settling, settled }) => [
    server,
    readyMs.toFixed(0),
    settling.cpuPercent.toFixed(2),
    settled.cpuPercent.toFixed(2),
    settled.residentMib.toFixed(1),
    settled.privateMib.toFixed(1),
  ]);
  const columns = [
    "server",
    "ready ms",
    `cpu %, first ${values.settle} s`,
    `cpu %, next ${values.seconds} s`,
    "resident MiB",
    "private MiB",
  ];
  console.log(renderTable([columns, ...rows]));
  if (values.json !== undefined) await Bun.write(values.json, `${JSON.stringify({ header, results }, null, 2)}\n`);
} finally {
  await Promise.all(servers.map((server) => server.process.kill()));
  removeDirectory(directory);
}
