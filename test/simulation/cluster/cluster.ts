/** The nodes of a run and what they share: the bucket, the database, and the simulated networks in front of both and between the nodes. */

import { ExitHints } from "../backends/exit-hints.ts";
import { NO_FAULTS } from "../backends/fault-profile.ts";
import { PeerNetwork } from "../backends/peer-network.ts";
import { SimService } from "../backends/service-link.ts";
import { SimBucket } from "../backends/sim-bucket.ts";
import { SimDatabase } from "../backends/sim-database.ts";
import { SimDisk } from "../backends/sim-disk.ts";
import { SimFileRoot } from "../backends/sim-file-store.ts";
import { SimOutboxTables } from "../backends/sim-outbox.ts";
import { SimVolume } from "../backends/sim-volume.ts";
import { WebhookNetwork } from "../backends/webhook-network.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import type { Entrance, Serving, Subject } from "../clients/client.ts";
import type { SimulationOptions } from "../scenario/options.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import { HostTime } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import type { BuildNode, BuiltNode, NodeEnvironment } from "./build-node.ts";
import { SimNode } from "./sim-node.ts";
import type { SegmentObservers } from "./watch-segments.ts";

/** The first path segment of every object key. */
export const CLUSTER_ID = "sim";

/** Much longer than the other nodes wait before they take over. */
const LATE_RESTART_MS_MIN = 10_000;
const LATE_RESTART_MS_MAX = 150_000;
/** A generous estimate of the time from the failover timeout to the end of recovery. */
const TAKEOVER_MS = 6000;
/** Probability that a client goes to the node that last served the stream, instead of a random node. */
const KNOWN_NODE_CHANCE = 0.6;

const TRIES_MAX = 4;

/** Builds a node of this cluster. */
export type NodeFactory = (cluster: Cluster, options: SimulationOptions, checker: LogChecker, environment: NodeEnvironment) => BuiltNode;

/** The address that the node advertises to clients. */
export function addressOf(nodeId: number): string {
  return `http://node-${nodeId}.sim`;
}

export class Cluster implements Entrance {
  readonly bucket: SimBucket;
  readonly store: SimService;
  readonly database: SimDatabase;
  readonly databaseService: SimService;
  readonly fileRoot: SimFileRoot;
  readonly fileService: SimService;
  readonly outboxTables = new SimOutboxTables(() => this.database.nowMs());
  readonly outboxService: SimService;
  readonly peers: PeerNetwork;
  readonly webhooks: WebhookNetwork;
  readonly exitHints: ExitHints;
  readonly nodes: readonly SimNode[];
  /** Null if space has no limit. */
  readonly volume: SimVolume | null;
  /** Set before the nodes start if the run has topics. */
  segmentObservers: SegmentObservers | null = null;
  readonly #prng: Prng;
  readonly #options: SimulationOptions;
  /** The node that last served each stream, by stream name. */
  readonly #servers = new Map<string, SimNode>();
  /** How many more nodes may be left dead. */
  #spareCount: number;

  constructor(world: World, options: SimulationOptions, makeBuild: (cluster: Cluster) => BuildNode) {
    this.#options = options;
    this.#prng = world.prng.branch("entrance");
    this.#spareCount = options.nodeCount - 1;
    this.bucket = new SimBucket(world);
    this.fileRoot = new SimFileRoot(world);
    for (const { temporaryFiles } of [this.bucket, this.fileRoot]) temporaryFiles.isEnabled = options.hasTemporaryFiles === true;
    this.store = new SimService(world, "store", options.store, "storage_failed");
    this.database = new SimDatabase(world, options.cluster?.database);
    this.databaseService = new SimService(world, "database", options.database, "database_failed");
    this.fileService = new SimService(world, "files", options.files?.store ?? NO_FAULTS, "storage_failed");
    this.outboxTables.hasWakeTrigger = options.hasOutboxWake === true;
    this.outboxService = new SimService(world, "outbox", options.database, "database_failed");
    this.peers = new PeerNetwork(world, options.topics?.peers ?? NO_FAULTS, (address) => this.at(address));
    this.webhooks = new WebhookNetwork(world, options.subscriptions?.webhooks ?? NO_FAULTS);
    const isListening = (address: string) => this.nodes.some(({ nodeId, process }) => addressOf(nodeId) === address && process !== null);
    this.exitHints = new ExitHints(world, options.cluster?.hintLieChance ?? 0, isListening);
    const prng = world.prng.branch("hosts");
    const build = makeBuild(this);
    this.nodes = Array.from({ length: options.nodeCount }, (_, at) => {
      const host = new HostTime(world.scheduler, (prng.fraction() - 0.5) / 5000, prng.between(-2000, 2000));
      const disk = new SimDisk(`host-${at + 1}`, prng.branch(`disk ${at + 1}`));
      return new SimNode(world, at + 1, host, disk, build, (chance) => this.#drawRestartMs(world, chance));
    });
    const [first] = this.nodes;
    const { volumeBytes } = options;
    this.volume = volumeBytes === undefined || first === undefined ? null : new SimVolume(volumeBytes, first.disk, this.bucket);
  }

  get triesMax(): number {
    return this.#options.cluster === null ? 1 : TRIES_MAX;
  }

  /** The nodes that run from the start. */
  get initialNodes(): readonly SimNode[] {
    return this.nodes.slice(0, this.#options.cluster?.startCount ?? this.nodes.length);
  }

  /** Picks the node that receives a request first. Any node can route any request. */
  enter({ name, isSticky }: Subject): Serving | null {
    const [only] = this.nodes;
    if (this.#options.cluster === null) return only?.serving() ?? null;
    const known = this.#servers.get(name);
    // The time to resume after a step-down is checked, and must not depend on how often a client happens to try the node that has left.
    if (known !== undefined && !known.isUp && this.store.cutHosts.has(known.nodeId)) this.#servers.delete(name);
    const isKnown = known !== undefined && (isSticky === true || this.#prng.chance(KNOWN_NODE_CHANCE));
    return (isKnown ? known : this.#prng.pick(this.nodes)).serving();
  }

  at(address: string): Serving | null {
    return this.nodes.find(({ nodeId }) => addressOf(nodeId) === address)?.serving() ?? null;
  }

  noteServed(name: string, process: SimProcess): void {
    const node = this.nodes.find((candidate) => candidate.process === process);
    if (node !== undefined) this.#servers.set(name, node);
  }

  #drawRestartMs(world: World, prng: Prng): number | null {
    const { restartMs, cluster } = this.#options;
    if (cluster === null) return prng.around(restartMs);
    if (this.#spareCount > 0 && prng.chance(cluster.neverRestartChance)) {
      this.#spareCount -= 1;
      world.trace.count("node left dead");
      return null;
    }
    if (!prng.chance(cluster.lateRestartChance)) return prng.around(restartMs);
    // With no faults and no clients, nothing happens after the takeover, so a longer wait tests nothing.
    return world.faultsOn ? prng.magnitude(LATE_RESTART_MS_MIN, LATE_RESTART_MS_MAX) : cluster.failoverTimeoutMs + prng.below(TAKEOVER_MS);
  }

  /** Ends all current faults of hosts and services. */
  heal(): void {
    for (const service of [this.store, this.databaseService, this.fileService]) {
      service.isDown = false;
      service.slowness = 1;
      service.cutHosts.clear();
    }
    this.peers.cutHosts.clear();
    this.bucket.isFull = false;
    this.bucket.refusesDeletes = false;
    this.fileRoot.refusesDeletes = false;
    if (this.volume !== null) this.volume.takenBytes = 0;
    for (const node of this.nodes) {
      node.disk.isFull = false;
      node.process?.resume();
    }
  }

  /** Starts every node, including those that were left dead or have not joined yet. */
  runAll(): void {
    this.#spareCount = 0;
    for (const node of this.nodes) node.run();
  }
}
