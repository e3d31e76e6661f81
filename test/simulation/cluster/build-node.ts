/**
 * The interface for building a simulated node: the real server components, with a simulated clock, randomness and backends. A
 * variant is another function of the same type.
 */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { ScrubRequest, ScrubRun } from "../../../src/engine/scrub/report.ts";
import type { FileService } from "../../../src/services/export/file-service.ts";
import type { GroupService } from "../../../src/services/groups/core/group-service.ts";
import type { PeerChannel } from "../../../src/services/ownership/peer-channel.ts";
import type { Router } from "../../../src/services/ownership/router.ts";
import type { PayloadService } from "../../../src/services/payloads/payload-service.ts";
import type { QueueService } from "../../../src/services/queues/definitions/queue-service.ts";
import type { CommittedService, StreamService } from "../../../src/services/streams/stream-service.ts";
import type { SubscriptionService } from "../../../src/services/subscriptions/subscription-service.ts";
import type { TopicService } from "../../../src/services/topics/topic-service.ts";
import type { SimDisk } from "../backends/sim-disk.ts";
import type { SimProcess } from "../world/process.ts";
import type { HostTime } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import type { ErasureCalls } from "./erasure-calls.ts";
import type { ProducePipelined } from "./kafka-connection.ts";
import type { TransactionCalls } from "./kafka-transactions.ts";
import type { ServeSharedAppend } from "./shared-append-route.ts";

/** The host and process that a node runs in. */
export interface NodeEnvironment {
  readonly world: World;
  readonly process: SimProcess;
  readonly nodeId: number;
  readonly host: HostTime;
  readonly disk: SimDisk;
}

/** The admin operations that a node accepts. Each rejects with the same errors as the admin API. */
export interface NodeAdmin {
  /** `segment` selects one segment if `name` is a topic. */
  transfer(name: string, toNodeId: number, segment?: number): Promise<unknown>;
  setSlots(nodeId: number, slots: number): Promise<unknown>;
  removeNode(nodeId: number): Promise<unknown>;
}

export interface BuiltNode {
  /** Null until the node can accept requests. */
  readonly service: StreamService | null;
  readonly topics: TopicService | null;
  readonly groups: GroupService | null;
  readonly queues: QueueService | null;
  readonly subscriptions: SubscriptionService | null;
  readonly payloads: PayloadService | null;
  readonly files: FileService | null;
  readonly peers: PeerChannel | null;
  readonly sharedAppend: ServeSharedAppend | null;
  readonly produce: ProducePipelined | null;
  readonly transactions: TransactionCalls | null;
  readonly committed: CommittedService | null;
  /** Null in a run without erasures. */
  readonly erasureCalls: ErasureCalls | null;
  /** Finds the node that serves a stream. Null in single-node runs. */
  readonly router: Router | null;
  /** Null until the node has registered. */
  readonly registration: RegistrationName | null;
  /** Null until the node is ready. */
  readonly admin: NodeAdmin | null;
  /** The node's estimate of the database's time. Null until it has one. */
  readonly clusterNowMs: number | null;
  /** The streams that this node has moved to even out traffic. */
  readonly trafficMoveCount: number;
  /** Resolves when the node is ready to serve. */
  start(): Promise<void>;
  /** Stops gracefully. */
  stop(): Promise<void>;
  /** Resolves if the node stops on its own. */
  readonly stopped: Promise<{ readonly error: unknown }>;
  /** Fails the run unless an injected fault explains the error that stopped the node. */
  checkEnd(error: unknown): void;
  /** Starts a scrub. Returns null if the node is not ready. */
  scrub(request: ScrubRequest): Promise<ScrubRun> | null;
  /** Compares the node's metadata state with the reference state. */
  checkState(): void;
}

export type BuildNode = (environment: NodeEnvironment) => BuiltNode;
