/**
 * Measures what auth costs a node's appends. Needs `wrk`.
 *
 *   bun bench/auth.ts [--rounds 60] [--seconds 1] [--source]
 *
 * The load is appends of 100 B over the Pico protocol, from 64 connections to 64 streams, with a token for their prefix. The variants take
 * turns within each round, and a ratio is the median of the ratios within rounds. A second node without auth shows the noise.
 *
 * Exits with 1 if a stored token costs more than 5 %.
 */
import { parseArgs } from "node:util";
import { formatToken, generateToken } from "../src/domain/auth/token-format.ts";
import { systemRandom } from "../src/lib/random.ts";
import { type BenchNode, fetchJson, LocalCluster } from "./lib/local-cluster.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory } from "./lib/server-process.ts";
import { median, ratio, spread } from "./lib/statistics.ts";
import { runWrk, type WrkResult } from "./lib/wrk.ts";

const PREFIX = "/load/";
const PATHS = Array.from({ length: 64 }, (_, at) => PREFIX + at);
const RECORD_BYTES = 100;
const WARM_UP_SECONDS = 3;
const RATIO_GOAL = 0.95;

interface Target {
  readonly label: string;
  readonly node: BenchNode;
  readonly headers: readonly string[];
  /** One value per round. */
  readonly appendsPerSec: number[];
  readonly cpuMicrosecondsPerAppend: number[];
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "60" },
    seconds: { type: "string", default: "1" },
    source: { type: "boolean", default: false },
  },
});
await using stack = new AsyncDisposableStack();
const directory = stack.adopt(makeTempDirectory(), removeDirectory);
const root = formatToken(generateToken("root", systemRandom));
const plain = await start("no auth", null);
const stored = await start("a stored token", issue);
const targets = [plain, await start("no auth, second node", null), stored, await start("a signed token", sign)];
for (const target of targets) await load(target, WARM_UP_SECONDS);
for (let round = 0; round < Number(values.rounds); round++) {
  // A node keeps uploading after its turn, which slows the next one down, so the order is shuffled.
  const turns = targets.map((target) => ({ target, rank: Math.random() })).sort((left, right) => left.rank - right.rank);
  for (const { target } of turns) await measure(target);
}
const rows = targets.map(({ label, appendsPerSec, cpuMicrosecondsPerAppend }) => [
  label,
  median(appendsPerSec).toFixed(0),
  `${Math.round(spread(appendsPerSec) * 100)} %`,
  ratio(appendsPerSec, plain.appendsPerSec).toFixed(3),
  median(cpuMicrosecondsPerAppend).toFixed(1),
  ratio(cpuMicrosecondsPerAppend, plain.cpuMicrosecondsPerAppend).toFixed(3),
]);
console.log(renderTable([["requests have", "appends/s", "±", "ratio", "CPU µs/append", "ratio"], ...rows]));
process.exitCode = ratio(stored.appendsPerSec, plain.appendsPerSec) >= RATIO_GOAL ? 0 : 1;

async function start(label: string, getToken: ((node: BenchNode) => Promise<string>) | null): Promise<Target> {
  const flags = getToken === null ? [] : ["--auth", "required", "--auth-bootstrap-token", root];
  const { first: node } = stack.use(await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags }));
  for (const path of PATHS) await fetch(node.pico + path, { method: "PUT", headers: { authorization: `Bearer ${root}` } });
  const headers = getToken === null ? [] : [`Authorization: Bearer ${await getToken(node)}`];
  return { label, node, headers, appendsPerSec: [], cpuMicrosecondsPerAppend: [] };
}

function issue({ admin }: BenchNode): Promise<string> {
  return requestToken(`${admin}/admin/tokens`, {
    id: "load",
    scope: { streams: [{ prefix: PREFIX }], ops: ["append"], audiences: ["pico"] },
  });
}

function sign({ pico }: BenchNode): Promise<string> {
  return requestToken(`${pico}/_sys/sign`, { streams: [{ prefix: PREFIX }], ops: ["append"], ttlSeconds: 86_400 });
}

async function requestToken(url: string, body: object): Promise<string> {
  const headers = { authorization: `Bearer ${root}`, "content-type": "application/json" };
  return (await fetchJson<{ readonly token: string }>(url, { method: "POST", headers, body: JSON.stringify(body) })).token;
}

async function measure(target: Target): Promise<void> {
  const { server } = target.node;
  const cpuBefore = server.cpuSeconds();
  const { requests, seconds } = await load(target, Number(values.seconds));
  target.appendsPerSec.push(requests / seconds);
  target.cpuMicrosecondsPerAppend.push(((server.cpuSeconds() - cpuBefore) * 1e6) / requests);
}

function load({ node, headers }: Target, seconds: number): Promise<WrkResult> {
  return runWrk({
    url: node.pico,
    directory,
    method: "POST",
    paths: PATHS,
    headers,
    bodyBytes: RECORD_BYTES,
    connections: PATHS.length,
    seconds,
  });
}
