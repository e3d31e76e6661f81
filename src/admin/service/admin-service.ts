/** What the admin API needs from the node. Each result is a point-in-time view. No method opens a stream or takes ownership of one. */
import type { Static } from "@sinclair/typebox";
import type { Activity } from "../schemas/activity.ts";
import type { ClusterAnswer, NodeAnswer, NodesAnswer, ReadyAnswer, StreamAnswer } from "../schemas/cluster.ts";
import type { GcAnswer, GcOrder } from "../schemas/gc.ts";
import type { ScrubAnswer, ScrubOrder } from "../schemas/scrub.ts";
import type { RemovedNodeAnswer, TransferAnswer, TransferOrder } from "../schemas/transfer.ts";

export interface AdminSource {
  ready(): typeof ReadyAnswer.static;
  cluster(): typeof ClusterAnswer.static;
  /** Includes the samples that ended after `sinceMs`, or all samples if it is null. */
  activity(sinceMs: number | null): Promise<Activity>;
  /** Returns the metrics in the Prometheus text format. */
  metrics(): Promise<string>;
  nodes(): typeof NodesAnswer.static;
  /**
   * Returns null if no stream has the name. Throws `unavailable` until the metadata is loaded. It reads the stream's
   * data objects, so it also rejects with `corrupt` and with the store's errors.
   */
  stream(name: string): Promise<typeof StreamAnswer.static | null>;
  scrub(): Static<typeof ScrubAnswer>;
  /** Returns null if a scrub is already running. Throws `unavailable` while the node is not serving. */
  startScrub(request: Static<typeof ScrubOrder>): Static<typeof ScrubAnswer> | null;
  removalHold(): Static<typeof GcAnswer>;
  /**
   * Resolves once this node has applied the hold or its release. Rejects with `unavailable` while the node is not
   * serving, and with any error of proposing a command.
   */
  holdRemoval(request: Static<typeof GcOrder>): Promise<Static<typeof GcAnswer>>;
  /**
   * This method and the next two change the cluster, and resolve once this node has applied the change. They reject with:
   *
   * - `unavailable` while the node is not serving, and any error of proposing a command;
   * - `not_found` for an unknown stream or node;
   * - `bad_request` for a node that cannot be the target;
   * - `conflict` if another transfer is pending, or the node to remove has not ended.
   */
  transfer(request: Static<typeof TransferOrder>): Promise<Static<typeof TransferAnswer>>;
  setSlots(nodeId: number, slots: number): Promise<Static<typeof NodeAnswer>>;
  removeNode(nodeId: number): Promise<Static<typeof RemovedNodeAnswer>>;
  /** Returns the public URL of the Durable Streams listener, or null if there is none or it has not started yet. */
  durableStreamsUrl(): string | null;
}
