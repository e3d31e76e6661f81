/** Applies load to a node across one store fault, and reports how the node behaved. */
import type { NodeProcess } from "../cluster/node-process.ts";
import type { LoadCounts, RoundLoad, StreamLoad } from "../cluster/stream-load.ts";
import { verifyStreams } from "../cluster/stream-reading.ts";

/**
 * The limit on peak resident memory. About 160 MiB is live: the runtime, backlog, caches and requests in flight. The rest is
 * rejected bodies awaiting garbage collection, up to 640 MiB on a fast machine. Retaining them would add 700 MiB in 10 s.
 */
const RESIDENT_BYTES_MAX = 850 << 20;
/** The limit from the end of a fault to the next accepted append. A call in flight may have to time out first. */
const RECOVERY_MS_MAX = 60_000;
const HEALTHY_MS = 1500;
const POLL_MS = 100;
const LOAD: RoundLoad = { lengthMax: 60_000, hasChurn: false };

export interface FaultStretch {
  /** The counts during and after the fault. */
  readonly during: LoadCounts;
  readonly after: LoadCounts;
  /** The formatted time from the end of the fault to the next acknowledged append. */
  readonly recovered: string;
  readonly residentBytes: number;
  /** Violations of the invariants that apply under every fault. */
  readonly problems: readonly string[];
}

/** Applies load, runs `fault` to its end, and verifies what was acknowledged. */
export async function runStretch(node: NodeProcess, load: StreamLoad, fault: () => Promise<void>): Promise<FaultStretch> {
  const end = Promise.withResolvers<void>();
  const loading = load.run(LOAD, end.promise);
  const memory = watchMemory(node);
  await Bun.sleep(HEALTHY_MS);
  load.takeCounts();
  let during: LoadCounts;
  let recoveredMs: number | null;
  try {
    await fault();
    during = load.takeCounts();
    recoveredMs = await recovery(load);
    await Bun.sleep(HEALTHY_MS);
  } finally {
    end.resolve();
    await loading;
  }
  const after = load.takeCounts();
  const residentBytes = memory.stop();
  await verifyStreams(node.ports, load.streams, false);

  const problems: string[] = [];
  if (node.hasExited) problems.push(`the node exited: ${node.logTail()}`);
  if (recoveredMs === null) problems.push(`no append was accepted within ${RECOVERY_MS_MAX} ms of the end of the fault`);
  if (residentBytes > RESIDENT_BYTES_MAX) problems.push(`the node used ${residentBytes >> 20} MiB of memory`);
  const recovered = recoveredMs === null ? "never" : `${(recoveredMs / 1000).toFixed(1)} s`;
  return { during, after, recovered, residentBytes, problems: [...problems, ...takeViolations(load)] };
}

/** Applies load, starts `fault` and kills the node during it. Anything acknowledged during a fault must be in the store. */
export async function killInFault(node: NodeProcess, load: StreamLoad, fault: () => Promise<void>): Promise<void> {
  const end = Promise.withResolvers<void>();
  const loading = load.run(LOAD, end.promise);
  try {
    await Bun.sleep(HEALTHY_MS);
    await fault();
    await node.kill();
  } finally {
    end.resolve();
    await loading;
  }
}

export function takeViolations(load: StreamLoad): string[] {
  return load.streams.flatMap((model) => model.violations.splice(0));
}

/** Returns the milliseconds until an append is acknowledged, or null on a timeout. */
async function recovery(load: StreamLoad): Promise<number | null> {
  const startMs = performance.now();
  const before = load.acknowledged;
  while (performance.now() - startMs < RECOVERY_MS_MAX) {
    if (load.acknowledged > before) return performance.now() - startMs;
    await Bun.sleep(POLL_MS);
  }
  return null;
}

function watchMemory(node: NodeProcess): { stop(): number } {
  let most = 0;
  const timer = setInterval(() => {
    if (!node.hasExited) most = Math.max(most, node.residentBytes);
  }, POLL_MS);
  return {
    stop: () => {
      clearInterval(timer);
      return most;
    },
  };
}
