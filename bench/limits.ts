/**
 * Measures one token's append latency while another floods the same node at ten times its limit.
 *
 *   bun bench/limits.ts [--rounds 6] [--seconds 2] [--scale 1] [--source]
 *
 * The quiet token appends 100 B every 5 ms. The flood comes from a second process at a fixed rate, and ignores `Retry-After`. The cases
 * take turns within each round, and a ratio is the median of the ratios within rounds. `--scale` multiplies the limits and the floods.
 *
 * Exits with 1 if a flood more than doubles the 99th percentile.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { formatToken, generateToken } from "../src/domain/auth/token-format.ts";
import type { TokenLimits } from "../src/domain/auth/token-limits.ts";
import { systemRandom } from "../src/lib/random.ts";
import { KIB } from "../src/lib/units.ts";
import { fetchJson, LocalCluster } from "./lib/local-cluster.ts";
import { renderTable } from "./lib/report.ts";
import { median, percentile, ratio, sum } from "./lib/statistics.ts";

const FLOOD_FACTOR = 10;
const RATIO_GOAL = 2;
const APPEND_INTERVAL_MS = 5;
/** Lets the flood's process start, and use up what its token has saved. */
const LEAD_MS = 500;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "6" },
    seconds: { type: "string", default: "2" },
    scale: { type: "string", default: "1" },
    source: { type: "boolean", default: false },
  },
});
const [seconds, scale] = [Number(values.seconds), Number(values.scale)];
const root = formatToken(generateToken("root", systemRandom));
const flags = ["--auth", "required", "--auth-bootstrap-token", root];
await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags });
const { pico, admin } = cluster.first;
const quietToken = await issue("quiet", {});

const usual = await makeCase("no flood", 0, 0, {});
const cases = [
  usual,
  await makeCase("100 B, limited in requests", 200 * scale, 100, { requestsPerSec: 200 * scale }),
  await makeCase("64 KiB, limited in bytes", 16 * scale, 64 * KIB, { appendBytesPerSec: 16 * 64 * KIB * scale }),
];
await measureLatencies();
for (let round = 0; round < Number(values.rounds); round++) {
  for (const each of round % 2 === 0 ? cases : cases.toReversed()) await measure(each);
}
const rows = cases.map(({ label, allowedPerSec, sent, accepted, p50s, p99s }) => [
  label,
  String(allowedPerSec),
  ...[sent, accepted].map((rates) => (sum(rates) / p99s.length).toFixed(0)),
  ...[p50s, p99s].map((latencies) => median(latencies).toFixed(2)),
  ratio(p99s, usual.p99s).toFixed(2),
]);
console.log(renderTable([["flood", "limit/s", "sent/s", "accepted/s", "p50 ms", "p99 ms", "p99 ratio"], ...rows]));
process.exitCode = cases.every(({ p99s }) => ratio(p99s, usual.p99s) <= RATIO_GOAL) ? 0 : 1;

interface Case {
  readonly label: string;
  readonly allowedPerSec: number;
  readonly bodyBytes: number;
  readonly token: string;
  readonly url: string;
  /** One value per round. */
  readonly sent: number[];
  readonly accepted: number[];
  readonly p50s: number[];
  readonly p99s: number[];
}

async function makeCase(label: string, allowedPerSec: number, bodyBytes: number, limits: TokenLimits): Promise<Case> {
  const id = `flood-${bodyBytes}`;
  return {
    label,
    allowedPerSec,
    bodyBytes,
    token: await issue(id, limits),
    url: `${pico}/${id}`,
    sent: [],
    accepted: [],
    p50s: [],
    p99s: [],
  };
}

/** Also creates the stream that has the token's id as its name. */
async function issue(id: string, limits: TokenLimits): Promise<string> {
  const headers = { authorization: `Bearer ${root}` };
  await fetch(`${pico}/${id}`, { method: "PUT", headers });
  const body = JSON.stringify({ id, scope: { streams: [{ exact: `/${id}` }], ops: ["append"], audiences: ["pico"], limits } });
  const request = { method: "POST", headers: { ...headers, "content-type": "application/json" }, body };
  return (await fetchJson<{ readonly token: string }>(`${admin}/admin/tokens`, request)).token;
}

async function measure({ url, token, allowedPerSec, bodyBytes, sent, accepted, p50s, p99s }: Case): Promise<void> {
  const load = [url, token, allowedPerSec * FLOOD_FACTOR, bodyBytes, LEAD_MS, seconds * 1000].map(String);
  const flood = Bun.spawn([process.execPath, join(import.meta.dir, "lib/paced-flood.ts"), ...load], { stdout: "pipe" });
  await Bun.sleep(LEAD_MS);
  const latencies = await measureLatencies();
  const counts = (await new Response(flood.stdout).json()) as { readonly sent: number; readonly accepted: number };
  sent.push(counts.sent / seconds);
  accepted.push(counts.accepted / seconds);
  p50s.push(percentile(latencies, 0.5));
  p99s.push(percentile(latencies, 0.99));
}

/** Appends on a schedule, so that a slow response does not hide the ones that would have followed it. */
async function measureLatencies(): Promise<number[]> {
  const request = { method: "POST", headers: { authorization: `Bearer ${quietToken}` }, body: new Uint8Array(100) };
  const append = async (): Promise<number> => {
    const startedMs = performance.now();
    const { status } = await fetch(`${pico}/quiet`, request);
    if (status !== 200) throw new Error(`the quiet token's append got ${status}`);
    return performance.now() - startedMs;
  };
  const appends: Promise<number>[] = [];
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; await Bun.sleep(APPEND_INTERVAL_MS))
    appends.push(append());
  return Promise.all(appends);
}
