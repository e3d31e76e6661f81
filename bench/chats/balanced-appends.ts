/**
 * Measures concurrent appends to three nodes with `--routing proxy`. Each of 64 callers appends 100 B to a stream of its own. The client's
 * `fetch` stands in for a load balancer, and sends each request to the next node.
 *
 *   bun bench/chats/balanced-appends.ts [--appends 100] [--rounds 3] [EXECUTABLE]
 *
 * `--appends` is for each caller. Without an executable, the nodes run the sources.
 */
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { describeMachine } from "../lib/machine.ts";
import { startThreadMeter } from "../lib/process-stats.ts";
import { sum } from "../lib/statistics.ts";
import { type Contender, compare } from "./rounds.ts";

const CALLER_COUNT = 64;
const BODY = new Uint8Array(100).fill(120);

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { appends: { type: "string", default: "100" }, rounds: { type: "string", default: "3" } },
});
const [executable] = positionals;
const appendsPerCaller = Number(values.appends);

// Without slots, each stream stays on the node that has created it.
const flags = ["--routing", "proxy", "--slots", "0"];
await using cluster = await LocalCluster.start({ nodeCount: 3, fromSource: executable === undefined, executable, flags });

async function prepare(label: string, shareAppends: boolean): Promise<Contender> {
  const url = cluster.first.pico;
  let requestCount = 0;
  const balance = async (target: string, init: RequestInit): Promise<Response> => {
    const node = cluster.nodes[requestCount++ % cluster.nodes.length];
    const response = await fetch(target.replace(url, node.pico), init);
    return Object.defineProperty(response, "url", { value: target });
  };
  const client = new PicoClient({ url, shareAppends, seams: { fetch: balance } });
  const streams = Array.from({ length: CALLER_COUNT }, (_, index) => client.stream(`/${label}-${index}`));
  await Promise.all(streams.map((stream) => stream.create({ contentType: "application/octet-stream" })));
  return {
    label,
    async measure() {
      requestCount = 0;
      const meters = cluster.nodes.map(({ server }) => startThreadMeter(server.pid));
      const callers = streams.map(async (stream) => {
        for (let count = 0; count < appendsPerCaller; count++) await stream.append(BODY);
      });
      await Promise.all(callers);
      const cpuSeconds = sum(meters.flatMap((threadSeconds) => threadSeconds()));
      return { requests: requestCount, "nodes' µs each": (cpuSeconds * 1e6) / (CALLER_COUNT * appendsPerCaller) };
    },
  };
}

console.log(`${describeMachine("all clients in one process").join("\n")}\n`);
const contenders = [await prepare("unshared", false), await prepare("shared", true)];
await compare(`${CALLER_COUNT * appendsPerCaller} appends`, contenders, { count: Number(values.rounds), warmUpCount: 1 });
