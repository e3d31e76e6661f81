/**
 * Compares the CPU time of a client's ordinary requests with that of another release's client, in TypeScript and in Python. Both use the
 * same three nodes of this checkout, and are given the address of node 1. Needs Python.
 *
 *   bun bench/cluster/client-cpu/run.ts --baseline CHECKOUT [--rounds 9] [--calls 1000] [--source]
 *
 * Each client is a process of its own, and makes one call at a time. The two take turns, so that a change in the machine's speed affects
 * them alike. The ratio is the median of the rounds' ratios.
 */
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { parseArgs } from "node:util";
import { PicoClient } from "../../../src/client/index.ts";
import { pythonWithSources } from "../../../test/e2e/python/environments.ts";
import { BASELINE_OPTIONS, THIS_CHECKOUT } from "../../lib/checkouts.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import { describeMachine } from "../../lib/machine.ts";
import { renderTable } from "../../lib/report.ts";
import { median } from "../../lib/statistics.ts";

/** Both programs know these. `append-elsewhere` goes to a stream of node 2, and `job` is a send with its handling by a worker. */
const CALLS = ["append", "append-elsewhere", "read", "job"] as const;
const WARM_UP_ROUNDS = 2;

const COMMANDS: Readonly<Record<string, (checkout: string) => Promise<readonly string[]>>> = {
  TypeScript: async (checkout) => [process.execPath, join(import.meta.dir, "calls.ts"), checkout],
  Python: async (checkout) => [
    ...(await pythonWithSources("load-balancer", join(checkout, "clients/python/src"))),
    join(import.meta.dir, "calls.py"),
  ],
};

const { values } = parseArgs({
  options: {
    ...BASELINE_OPTIONS,
    rounds: { type: "string", default: "9" },
    calls: { type: "string", default: "1000" },
    source: { type: "boolean", default: false },
  },
});
if (values.baseline === undefined) throw new Error("pass --baseline with a checkout of the release to compare with");
for (const flag of ["rounds", "calls"] as const) {
  if (!/^[1-9]\d*$/.test(values[flag])) throw new Error(`invalid --${flag} ${values[flag]}: expected a whole number above 0`);
}
const baselineCheckout = resolve(values.baseline);

/** A program that makes the calls that a line of its input names, and prints the seconds of CPU time that they took. */
class Caller implements AsyncDisposable {
  readonly #child: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly #lines: AsyncIterator<string>;

  constructor(command: readonly string[]) {
    this.#child = Bun.spawn([...command], { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: Readable.from(this.#child.stdout) })[Symbol.asyncIterator]();
  }

  async microsecondsPer(call: string): Promise<number> {
    this.#child.stdin.write(`${call} ${values.calls}\n`);
    await this.#child.stdin.flush();
    const { done, value } = await this.#lines.next();
    if (done === true) throw new Error(`the client has exited during ${call}`);
    return (Number(value) * 1e6) / Number(values.calls);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#child.exited;
  }
}

console.log(describeMachine("one client at a time").join("\n"));
await using cluster = await LocalCluster.start({ nodeCount: 3, fromSource: values.source });
const rows = [["CPU µs for each call", "baseline", "this checkout", "ratio"]];
for (const [language, commandOf] of Object.entries(COMMANDS)) {
  await using baseline = await startCaller(await commandOf(baselineCheckout), `${language}-baseline`);
  await using current = await startCaller(await commandOf(THIS_CHECKOUT), `${language}-current`);
  for (const call of CALLS) rows.push([`${language}: ${call}`, ...(await compare(call, baseline, current))]);
}
console.log(`\n${renderTable(rows)}`);

/** The node that creates a stream owns it. */
async function startCaller(command: readonly string[], prefix: string): Promise<Caller> {
  const [first, second] = cluster.nodes.map(({ pico }) => new PicoClient({ url: pico }));
  await first?.stream(`/${prefix}/append`).create();
  await second?.stream(`/${prefix}/append-elsewhere`).create();
  await first?.stream(`/${prefix}/read`).create();
  await first?.stream(`/${prefix}/read`).append("a record");
  await first?.queue(`${prefix}-jobs`).create();
  return new Caller([...command, cluster.first.pico, prefix]);
}

async function compare(call: string, baseline: Caller, current: Caller): Promise<string[]> {
  const rounds: { readonly baseline: number; readonly current: number }[] = [];
  while (rounds.length < WARM_UP_ROUNDS + Number(values.rounds)) {
    rounds.push({ baseline: await baseline.microsecondsPer(call), current: await current.microsecondsPer(call) });
  }
  const measured = rounds.slice(WARM_UP_ROUNDS);
  return [
    median(measured.map((round) => round.baseline)).toFixed(0),
    median(measured.map((round) => round.current)).toFixed(0),
    median(measured.map((round) => round.current / round.baseline)).toFixed(2),
  ];
}
