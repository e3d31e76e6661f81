/** Counts all time since a peer's last observed heartbeat as missed heartbeats, even while the database was unreachable. */

import type { Clock } from "../../../src/lib/clock.ts";
import type { HeartbeatMonitor } from "../../../src/metadata/membership/heartbeat-monitor.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";

type MonitorMethods = Pick<
  HeartbeatMonitor,
  "isServing" | "node" | "nodes" | "poll" | "recovery" | "silentForMs" | "takesStreams" | "zone"
>;

export function fenceWhileDeaf({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const wrappers = new WeakMap<HeartbeatMonitor, MonitorMethods>();
  const wrap = (monitor: HeartbeatMonitor): MonitorMethods => ({
    isServing: (name) => monitor.isServing(name),
    takesStreams: (name) => monitor.takesStreams(name),
    zone: (name) => monitor.zone(name),
    nodes: () => monitor.nodes(),
    poll: () => monitor.poll(),
    recovery: (victim) => monitor.recovery(victim),
    silentForMs: (name) => monitor.silentForMs(name),
    node: (name) => {
      const seen = monitor.node(name);
      return seen === null ? null : { ...seen, stalledMs: clock.monotonicMs() - seen.changedMs };
    },
  });
  const property: keyof typeof metadata = "heartbeatMonitor";
  const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(metadata), property);
  Object.defineProperty(metadata, property, {
    get: () => {
      const monitor: HeartbeatMonitor | null = real?.get?.call(metadata) ?? null;
      if (monitor === null) return null;
      const known = wrappers.get(monitor) ?? wrap(monitor);
      wrappers.set(monitor, known);
      return known;
    },
  });
}
