/** Counts against others what kept this node, or everybody, from the database: all time since a heartbeat was last seen to come. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { HeartbeatWatch } from "../../../src/metadata/membership/heartbeat-monitor.ts";

type Watch = Pick<HeartbeatWatch, "isServing" | "node" | "nodes" | "recovery" | "silentForMs" | "takesStreams">;

export function fenceWhileDeaf({ metadata }: NodeCore, { clock }: { readonly clock: Clock }): void {
  const watches = new WeakMap<HeartbeatWatch, Watch>();
  const deafened = (watch: HeartbeatWatch): Watch => ({
    isServing: (name) => watch.isServing(name),
    takesStreams: (name) => watch.takesStreams(name),
    nodes: () => watch.nodes(),
    recovery: (victim) => watch.recovery(victim),
    silentForMs: (name) => watch.silentForMs(name),
    node: (name) => {
      const seen = watch.node(name);
      return seen === null ? null : { ...seen, stillMs: clock.monotonicMs() - seen.movedMs };
    },
  });
  const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(metadata), "heartbeatWatch");
  Object.defineProperty(metadata, "heartbeatWatch", {
    get: () => {
      const watch: HeartbeatWatch | null = real?.get?.call(metadata) ?? null;
      if (watch === null) return null;
      const known = watches.get(watch) ?? deafened(watch);
      watches.set(watch, known);
      return known;
    },
  });
}
