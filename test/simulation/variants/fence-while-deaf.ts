/** Counts against others what kept this node, or everybody, from the database: all time since a heartbeat was last seen to come. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { HeartbeatMonitor } from "../../../src/metadata/membership/heartbeat-monitor.ts";

type Watch = Pick<HeartbeatMonitor, "isServing" | "node" | "nodes" | "recovery" | "silentForMs" | "takesStreams">;

export function fenceWhileDeaf({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const watches = new WeakMap<HeartbeatMonitor, Watch>();
  const deafened = (watch: HeartbeatMonitor): Watch => ({
    isServing: (name) => watch.isServing(name),
    takesStreams: (name) => watch.takesStreams(name),
    nodes: () => watch.nodes(),
    recovery: (victim) => watch.recovery(victim),
    silentForMs: (name) => watch.silentForMs(name),
    node: (name) => {
      const seen = watch.node(name);
      return seen === null ? null : { ...seen, stalledMs: clock.monotonicMs() - seen.changedMs };
    },
  });
  const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(metadata), "heartbeatMonitor");
  Object.defineProperty(metadata, "heartbeatMonitor", {
    get: () => {
      const watch: HeartbeatMonitor | null = real?.get?.call(metadata) ?? null;
      if (watch === null) return null;
      const known = watches.get(watch) ?? deafened(watch);
      watches.set(watch, known);
      return known;
    },
  });
}
