/** What the admin API needs from the node. Each result is a point-in-time view. No method opens a stream or takes ownership of one. */

import type { Static } from "@sinclair/typebox";
import type { Accounts } from "../../../services/auth/accounts.ts";
import type { Tokens } from "../../../services/auth/tokens.ts";
import type { CatalogRequest } from "../../../services/streams/listing/catalog.ts";
import type { Transactions } from "../../../services/transactions/transactions.ts";
import type { Activity } from "../schemas/activity.ts";
import type { ClusterResponse, NodeResponse, NodesResponse, ReadyResponse, StreamResponse } from "../schemas/cluster.ts";
import type { GcRequest, GcResponse } from "../schemas/gc.ts";
import type { ScrubResponse, StartScrubRequest } from "../schemas/scrub.ts";
import type { RemovedNodeResponse, TransferRequest, TransferResponse } from "../schemas/transfer.ts";
import type { CatalogDescription } from "./catalog.ts";

export interface AdminService {
  ready(): typeof ReadyResponse.static;
  cluster(): typeof ClusterResponse.static;
  /** Includes the samples that ended after `sinceMs`, or all samples if it is null. */
  activity(sinceMs: number | null): Promise<Activity>;
  /** Returns the metrics in the Prometheus text format. */
  metrics(): Promise<string>;
  nodes(): typeof NodesResponse.static;
  /**
   * Returns null if no stream has the name. Throws `unavailable` until the metadata is loaded. It reads the stream's
   * data objects, so it also rejects with `corrupt` and with the store's errors. A topic needs `segmentId`: see `findStream`.
   */
  stream(name: string, segmentId: number | null): Promise<typeof StreamResponse.static | null>;
  /** Throws `unavailable` until the metadata is loaded. */
  catalog(request: CatalogRequest): Promise<CatalogDescription>;
  scrub(): Static<typeof ScrubResponse>;
  /** Returns null if a scrub is already running. Throws `unavailable` while the node is not serving. */
  startScrub(request: Static<typeof StartScrubRequest>): Static<typeof ScrubResponse> | null;
  /** Rejects with `unavailable` while the node is not serving. As an exception, it acquires a coordinator's stream that has no owner. */
  readonly transactions: Transactions["listUnfinished"];
  gcHold(): Static<typeof GcResponse>;
  /**
   * Resolves once this node has applied the hold or its release. Rejects with `unavailable` while the node is not
   * serving, and with any error of proposing a command.
   */
  setGcHold(request: Static<typeof GcRequest>): Promise<Static<typeof GcResponse>>;
  /**
   * This method and the next two change the cluster, and resolve once this node has applied the change. They reject with:
   *
   * - `unavailable` while the node is not serving, and any error of proposing a command;
   * - `not_found` for an unknown stream, segment or node;
   * - `bad_request` for a node that cannot be the target, or a topic without a segment;
   * - `conflict` if another transfer is pending, or the node to remove has not ended.
   */
  transfer(request: Static<typeof TransferRequest>): Promise<Static<typeof TransferResponse>>;
  setSlots(nodeId: number, slots: number): Promise<Static<typeof NodeResponse>>;
  removeNode(nodeId: number): Promise<Static<typeof RemovedNodeResponse>>;
  /** These three reject with `unavailable` while the node is starting. */
  readonly listTokens: Tokens["list"];
  readonly issueToken: Tokens["issue"];
  readonly revokeToken: Tokens["revoke"];
  readonly tokenUsage: Accounts["usageOf"];
  /** Returns the public URL of the Durable Streams listener, or null if there is none or it has not started yet. */
  durableStreamsUrl(): string | null;
}
