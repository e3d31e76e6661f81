/** Wires up the watch that detects that this node alone has lost the store, and hands over its streams if it has. */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { ALL_NUMBERS } from "../../engine/wal/wal-store.ts";
import { settlesWithin } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import { canTakeOver } from "../../services/ownership/failover-plan.ts";
import { StoreWatch } from "../../services/ownership/step-down/store-watch.ts";
import type { NodeContext } from "./components.ts";
import { canBeTakenOver } from "./options.ts";

/** How long a node that steps down waits for its fence. Without it, peers fence the node after its failover timeout. */
const SELF_FENCE_WAIT_MS = 2000;

type StoreWatchContext = Pick<
  NodeContext,
  "clock" | "random" | "log" | "store" | "countedStore" | "wal" | "settings" | "metadata" | "engine" | "onFatal"
>;

export function createStoreWatch(context: StoreWatchContext): StoreWatch {
  const { clock, random, log, store, countedStore, wal, settings, metadata, engine, onFatal } = context;
  // The WAL writer retries a segment until it is stored, so a failing write stays pending.
  const walWrites = () => {
    const { inFlightCount, segmentCount } = engine.stats.wal;
    return { pendingCount: inFlightCount, successCount: segmentCount, failureCount: 0 };
  };
  const probeWal = async (): Promise<void> => {
    if (metadata.registration !== null) await wal.list(metadata.registration, ALL_NUMBERS);
  };
  const canSucceed = (name: RegistrationName) => {
    const { view, registration } = metadata;
    const [peer, self] = [view.registration(name), registration === null ? null : view.registration(registration)];
    return canBeTakenOver(context) && peer?.state === "live" && self !== null && canTakeOver(peer, self);
  };
  return new StoreWatch({
    clock,
    random,
    log,
    clusterId: settings.clusterId,
    stores: [...new Set([store, wal.objects ?? store])],
    calls: [() => countedStore.reads, () => countedStore.creates, ...(wal.objects === undefined ? [] : [walWrites])],
    wal: wal.kind === "postgres" ? { description: wal.description, writes: walWrites, probe: probeWal } : undefined,
    peers: () => metadata.heartbeatMonitor?.nodes() ?? [],
    canSucceed,
    onFatal,
  });
}

/**
 * Fences this node's own registration, so that a peer starts the takeover without waiting for the failover timeout. The node must
 * have stopped serving. Without fast failover, its ownership check must also no longer trust a heartbeat.
 */
export async function fenceSelf({ clock, log, metadata }: Pick<NodeContext, "clock" | "log" | "metadata">): Promise<void> {
  const victim = metadata.registration;
  if (victim === null) return;
  const fenced = metadata.propose({ type: "fence", victim }, [{ victim, counter: null }]).outcome.catch((error: unknown) => {
    // The fence also stops the metadata log, which may happen before the outcome is reported.
    if (!isPicoError(error, "fenced_node"))
      log.warn("failed to fence this node; peers will fence it after its failover timeout", { error });
  });
  await settlesWithin(clock, fenced, SELF_FENCE_WAIT_MS);
}
