/** A node that announces fast failover, and so can be replaced 1.5 s after its last heartbeat, but trusts that heartbeat for 4 s. */

import { FAILOVER_TIMEOUT_MS_DEFAULT, FENCE_SAFETY_MARGIN_MS } from "../../../src/domain/limits.ts";
import { ageMs } from "../../../src/lib/clock-reading.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeDeps } from "../../../src/node/core/options.ts";

export function trustOldHeartbeats({ gate, metadata }: NodeCore, { clock }: NodeDeps): void {
  const real = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(gate), "isOpen");
  const isTrusted = (): boolean => {
    const { lastHeartbeat } = metadata;
    return lastHeartbeat !== null && ageMs(lastHeartbeat, clock) < FAILOVER_TIMEOUT_MS_DEFAULT - FENCE_SAFETY_MARGIN_MS;
  };
  Object.defineProperty(gate, "isOpen", { get: () => isTrusted() || real?.get?.call(gate) });
}
