/** Faults that no node dies of, so that none of them may cause a failover. */
import { POSTGRES_DATABASE } from "../../../../scripts/postgres.ts";
import { freezeDuring } from "../freeze.ts";
import { cutConnections } from "../wal-meta/connections.ts";
import { flood } from "../wal-meta/flood.ts";
import type { Stage } from "./stage.ts";

const STALL_MS = 2500;
const POOLER_DOWN_MS = 1000;
const FLOOD_MS = 15_000;

export interface Fault {
  /** Selects it in `--faults`. */
  readonly name: string;
  /** How often it is injected, unless `--rounds` is lower. */
  readonly rounds: number;
  /** The nodes connect through pgbouncer. */
  readonly isPooled?: boolean;
  /** It occupies the machine, so executables cannot get it at the same time. */
  readonly isExclusive?: boolean;
  /** Resolves once the fault is over. The nodes take turns as `nodeId`. */
  inject(stage: Stage, nodeId: number): Promise<void>;
}

export const FAULTS: readonly Fault[] = [
  { name: "node-stall", rounds: 20, inject: ({ cluster }, nodeId) => stall([cluster.node(nodeId).process.pid]) },
  { name: "postgres-stall", rounds: 20, inject: ({ database }) => stall(database.processIds()) },
  { name: "cut", rounds: 6, inject: ({ database }, nodeId) => cutConnections(database, POSTGRES_DATABASE, [nodeId]) },
  { name: "cut-all", rounds: 3, inject: ({ database }) => cutConnections(database, POSTGRES_DATABASE, [1, 2, 3]) },
  {
    name: "stall-and-cut",
    rounds: 6,
    inject: ({ cluster, database }, nodeId) =>
      stall([cluster.node(nodeId).process.pid], () => cutConnections(database, POSTGRES_DATABASE, [nodeId])),
  },
  {
    name: "postgres-restart",
    rounds: 3,
    async inject({ database }, nodeId) {
      await database.halt(nodeId === 2 ? "SIGKILL" : "SIGINT");
      await database.resume();
    },
  },
  {
    name: "flood",
    rounds: 1,
    isExclusive: true,
    async inject({ cluster }) {
      // Node 1 is spared, so that it has the time to watch the others.
      const [{ storedMib, unansweredCount }] = await Promise.all([flood(cluster.nodes.slice(1), FLOOD_MS), occupyCores(FLOOD_MS)]);
      console.log(`the flood stored ${Math.round(storedMib)} MiB, and ${unansweredCount} of its requests got no response`);
    },
  },
  { name: "pgbouncer-restart", rounds: 3, isPooled: true, inject: async ({ pooler }) => pooler?.restart(POOLER_DOWN_MS) },
];

function stall(processIds: readonly number[], meanwhile?: () => Promise<void>): Promise<void> {
  return freezeDuring(processIds, () => Promise.all([Bun.sleep(STALL_MS), meanwhile?.()]));
}

async function occupyCores(durationMs: number): Promise<void> {
  const spin = () => Bun.spawn([process.execPath, "--eval", `while (performance.now() < ${durationMs});`]).exited;
  await Promise.all(Array.from({ length: navigator.hardwareConcurrency }, spin));
}
