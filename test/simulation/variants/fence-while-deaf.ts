/** Counts all time since a peer's last observed heartbeat as missed heartbeats, even while the database was unreachable. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { HeartbeatMonitor } from "../../../src/metadata/membership/heartbeat-monitor.ts";

type Watch = Pick<HeartbeatMonitor, "isServing" | "node" | "nodes" | "poll" | "recovery" | "silentForMs" | "takesStreams">;

export function fenceWhileDeaf({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const watches = new WeakMap<HeartbeatMonitor, Watch>();
  const deafened = (watch: HeartbeatMonitor): Watch => ({
    isServing: (name) => watch.isServing(name),
    takesStreams: (name) => watch.takesStreams(name),
    nodes: () => watch.nodes(),
    poll: () => watch.poll(),
    recovery: (victim) => watch.recovery(victim),
    silentForMs: (name) => watch.silentForMs(name),
    node: (name) => {
      const seen = watch.node(name);
      return seen === null ? null : { ...seen, stalledMs: clock.monotonicMs() - seen.changedMs };
    },
  });
  const property: keyof typeof metadata = "heartbeatMonitor";
  const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(metadata), property);
  Object.defineProperty(metadata, property, {
    get: () => {
      const watch: HeartbeatMonitor | null = real?.get?.call(metadata) ?? null;
      if (watch === null) return null;
      const known = watches.get(watch) ?? deafened(watch);
      watches.set(watch, known);
      return known;
    },
  });
}
