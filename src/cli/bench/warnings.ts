/** Finds the reasons why the results of a run may not mean what they seem to. */
import { formatCount } from "../../lib/format-count.ts";
import type { Environment } from "../framework/flag-values.ts";
import { type LoadResult, READERS_MAX } from "./load.ts";
import { percentOfCore } from "./report.ts";
import type { BenchSettings } from "./settings.ts";

/** The runtime queues requests beyond this limit. It reads the variable only at startup. */
const REQUESTS_VARIABLE = "BUN_CONFIG_MAX_HTTP_REQUESTS";
const REQUESTS_MAX_DEFAULT = 256;
const SATURATED_PERCENT = 85;
/** The system counts CPU time too coarsely for a shorter run. */
const CPU_ELAPSED_MS_MIN = 500;
/** Unsent or redirected appends matter above this share of the acknowledged ones. */
const NOTABLE_SHARE = 0.02;

/** The warnings that are known before the run. */
export function warnOfSettings(settings: BenchSettings, environment: Environment): string[] {
  const { inFlight, streams, connections, hasReader, hasProducer } = settings;
  const warnings: string[] = [];
  const requests = inFlight + (hasReader ? Math.min(READERS_MAX, streams) : 0);
  const requestsMax = Number(environment[REQUESTS_VARIABLE]) || REQUESTS_MAX_DEFAULT;
  if (!hasProducer && requests > requestsMax) {
    warnings.push(
      `only ${requestsMax} of ${requests} concurrent requests reach the server, and the others wait here, which counts as latency; ` +
        `set ${REQUESTS_VARIABLE}=${requests}`,
    );
  }
  if (connections > 1) warnings.push(`--connections ${connections} has no effect; --in-flight sets the number of connections`);
  return warnings;
}

export function warnOfResult(settings: BenchSettings, result: LoadResult): string[] {
  const { unsentAppends, abandonedAppends, redirectedAppends } = result;
  const notableAppends = (result.writtenRecords / settings.batch) * NOTABLE_SHARE;
  const warnings: string[] = [];
  if (unsentAppends > notableAppends) {
    warnings.push(
      `the target of ${settings.targetMibPerSecond} MiB/s was not reached: ${formatCount(unsentAppends, "due append")} had not been sent ` +
        "by the end, so latency grows with the duration; lower --target-mibps, or raise --in-flight or --batch",
    );
  }
  if (result.isReaderBehind) {
    warnings.push(`the reader fell behind: ${formatCount(result.unreadRecords, "acknowledged record")} had not been read by the end`);
  }
  if (abandonedAppends > 0) {
    warnings.push(`stopped waiting for ${formatCount(abandonedAppends, "append")}, so the highest latencies are lower bounds`);
  }
  if (settings.shape !== null && redirectedAppends > notableAppends) {
    warnings.push(
      `${formatCount(redirectedAppends, "append")} took a redirect to the owner of a key, which counts as latency; ` +
        "--producer sends to the owners directly",
    );
  }
  return [...warnings, ...warnOfCpu(result)];
}

function warnOfCpu({ cpu, elapsedMs }: LoadResult): string[] {
  if (elapsedMs < CPU_ELAPSED_MS_MIN) return [];
  // One thread runs JavaScript and one does the network I/O. Either can be the limit.
  if (percentOfCore(Math.max(cpu.mainThreadMs, cpu.processMs - cpu.mainThreadMs), elapsedMs) >= SATURATED_PERCENT) {
    return ["the load generator's CPU was saturated, so the server may be faster; raise --batch, or run several pico bench concurrently"];
  }
  // On a busy machine, the threads wait for a core long before they use a whole one.
  const busyPercent = Math.round((cpu.machineBusyMs * 100) / (cpu.machineBusyMs + cpu.machineIdleMs || 1));
  if (busyPercent < SATURATED_PERCENT) return [];
  return [
    `this machine's CPUs were ${busyPercent}% busy, so the load generator had to compete for them and the server may be faster; ` +
      "run pico bench on a machine with idle cores",
  ];
}
