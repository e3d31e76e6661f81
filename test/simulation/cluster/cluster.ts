/** The nodes of a run and what they share: the bucket, the database, and the services in front of them. */

import type { LogChecker } from "../checkers/log-checker.ts";
import type { Entrance, Serving, Subject } from "../clients/client.ts";
import type { SimulationOptions } from "../scenario/options.ts";
import { SimService } from "../seams/service-link.ts";
import { SimBucket } from "../seams/sim-bucket.ts";
import { SimDatabase } from "../seams/sim-database.ts";
import { SimDisk } from "../seams/sim-disk.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import { HostTime } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import type { BuildNode, BuiltNode, NodePlace } from "./build-node.ts";
import { SimNode } from "./sim-node.ts";

/** First segment of all keys. */
export const CLUSTER_ID = "sim";

/** Much longer than others wait before they take over. */
const LATE_RESTART_MS_MIN = 10_000;
const LATE_RESTART_MS_MAX = 150_000;
/** From the end of the failover limit to the end of a recovery, with time to spare. */
const TAKEOVER_MS = 6000;
/** Of a client going to whoever served the stream last, and not to any node. */
const KNOWN_NODE_CHANCE = 0.6;

const TRIES_MAX = 4;

/** Makes nodes that live in this cluster. */
export type NodeFactory = (cluster: Cluster, options: SimulationOptions, checker: LogChecker, place: NodePlace) => BuiltNode;

/** Where the node says that its clients reach it. */
export function addressOf(nodeId: number): string {
  return `http://node-${nodeId}.sim`;
}

export class Cluster implements Entrance {
  readonly bucket: SimBucket;
  readonly store: SimService;
  readonly database: SimDatabase;
  readonly databaseService: SimService;
  readonly nodes: readonly SimNode[];
  readonly #prng: Prng;
  readonly #options: SimulationOptions;
  /** Node that served a stream last, by its name. */
  readonly #servers = new Map<string, SimNode>();
  /** Nodes that may still be left dead. */
  #spareCount: number;

  constructor(world: World, options: SimulationOptions, makeBuild: (cluster: Cluster) => BuildNode) {
    this.#options = options;
    this.#prng = world.prng.branch("entrance");
    this.#spareCount = options.nodeCount - 1;
    this.bucket = new SimBucket(world);
    this.store = new SimService(world, "store", options.store, "storage_failed");
    this.database = new SimDatabase(world, options.cluster?.database);
    this.databaseService = new SimService(world, "database", options.database, "database_failed");
    const prng = world.prng.branch("hosts");
    const build = makeBuild(this);
    this.nodes = Array.from({ length: options.nodeCount }, (_, at) => {
      const host = new HostTime(world.scheduler, (prng.fraction() - 0.5) / 5000, prng.between(-2000, 2000));
      const disk = new SimDisk(`host-${at + 1}`, prng.branch(`disk ${at + 1}`));
      return new SimNode(world, at + 1, host, disk, build, (chance) => this.#drawRestartMs(world, chance));
    });
  }

  get triesMax(): number {
    return this.#options.cluster === null ? 1 : TRIES_MAX;
  }

  /** Those that run from the beginning. */
  get founders(): readonly SimNode[] {
    return this.nodes.slice(0, this.#options.cluster?.startCount ?? this.nodes.length);
  }

  /** Any node takes any request, and says who serves it. */
  enter({ name, staysThere }: Subject): Serving | null {
    const [only] = this.nodes;
    if (this.#options.cluster === null) return only?.serving() ?? null;
    const known = this.#servers.get(name);
    const isKnown = known !== undefined && (staysThere === true || this.#prng.chance(KNOWN_NODE_CHANCE));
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
    // Without faults and clients nothing happens any more once others have taken over.
    return world.faultsOn ? prng.magnitude(LATE_RESTART_MS_MIN, LATE_RESTART_MS_MAX) : cluster.failoverTimeoutMs + prng.below(TAKEOVER_MS);
  }

  /** Ends all that is wrong with hosts and services, for good. */
  heal(): void {
    for (const service of [this.store, this.databaseService]) {
      service.isDown = false;
      service.slowness = 1;
      service.cutHosts.clear();
    }
    this.bucket.isFull = false;
    for (const node of this.nodes) {
      node.disk.isFull = false;
      node.process?.resume();
    }
  }

  /** Also those that were left dead, or have not joined yet. */
  runAll(): void {
    this.#spareCount = 0;
    for (const node of this.nodes) node.run();
  }
}
