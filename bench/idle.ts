/**
 * CPU and memory of an idle node with default settings, beside a Bun server that does nothing, and one that only wakes as often as a
 * node polls its database.
 *
 *   bun bench/idle.ts [--settle 60] [--seconds 60] [--baseline CHECKOUT] [--json FILE]
 *
 * All servers idle at the same time. The runtime compiles and collects garbage for a while after a start, so that time is reported
 * separately. Resident memory includes pages of the executable, which the kernel can drop; private memory does not.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../scripts/free-port.ts";
import { MIB } from "../src/lib/limits.ts";
import { LOG_POLL_MS } from "../src/metadata/limits.ts";
import { describeMachine } from "./lib/machine.ts";
import { memoryBytesOf, startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, type ServerCommand, ServerProcess } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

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

function bareServer(id: string, description: string, extra: string): IdleSubject {
  return {
    id,
    description,
    async prepare() {
      const port = await freePort();
      const source = `Bun.serve({ hostname: "127.0.0.1", port: ${port}, fetch: () => new Response() }); ${extra}`;
      return { command: [process.execPath, "--eval", source], probe: { url: `http://127.0.0.1:${port}`, expects: "ready" } };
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
    settle: { type: "string", default: "60" },
    seconds: { type: "string", default: "60" },
    baseline: { type: "string" },
    json: { type: "string" },
  },
});
const subjects: readonly IdleSubject[] = [
  ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: false, flags: [] }),
  ...(values.baseline === undefined ? [] : [ourServer({ id: "baseline", checkout: values.baseline, fromSource: false, flags: [] })]),
  bareServer("bare", `Bun.serve on Bun ${Bun.version}`, ""),
  bareServer("bare-timer", `the same with an empty timer every ${LOG_POLL_MS} ms`, `setInterval(() => {}, ${LOG_POLL_MS});`),
];
const header = [...describeMachine("none"), ...subjects.map(({ id, description }) => `${id}: ${description}`)];
console.log(`${header.join("\n")}\n`);

const directory = makeTempDirectory();
const servers: { readonly id: string; readonly process: ServerProcess }[] = [];
try {
  for (const { id, prepare } of subjects) {
    servers.push({ id, process: await ServerProcess.start(await prepare(join(directory, id)), join(directory, `${id}.log`)) });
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
