/**
 * The transaction coordinators that run on this node. Timeouts and markers must not wait for a request, so a loop loads those whose
 * streams this node owns, and acquires the unowned ones.
 */
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { TRANSACTION_COORDINATORS, TRANSFER_TIMEOUT_MS } from "../../lib/limits.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type OwnershipEvent, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import { changed } from "../coordination/state-log.ts";
import type { OwnerLiveness } from "../ownership/owner-liveness.ts";
import type { Router } from "../ownership/router.ts";
import { Coordinator, type CoordinatorDeps } from "./coordinator.ts";

const LOOP_INTERVAL_MS = 1000;
const STREAM_PREFIX = "transactions ";

export const COORDINATOR_STREAMS: readonly string[] = Array.from({ length: TRANSACTION_COORDINATORS }, (_, at) => STREAM_PREFIX + at);

/** The hidden stream that holds a transactional id. The hash and the number of streams are permanent. */
export function coordinatorStreamOf(id: string): string {
  return STREAM_PREFIX + (Bun.hash.xxHash32(utf8Encoder.encode(id)) % TRANSACTION_COORDINATORS);
}

export interface CoordinatorTableDeps extends Omit<CoordinatorDeps, "onEnded" | "metadata"> {
  readonly metadata: Metadata;
  readonly router: Pick<Router, "route">;
  readonly isOwn: (registration: RegistrationName) => boolean;
  /** Whether the node has a Kafka listener. */
  readonly isBroker: (registration: RegistrationName) => boolean;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export class CoordinatorTable {
  readonly loop: BackgroundLoop;
  /** By stream name. */
  readonly #loads = new Map<string, Promise<Coordinator>>();
  readonly #running = new Map<string, Coordinator>();

  constructor(private readonly deps: CoordinatorTableDeps) {
    const { clock, log: logger, metadata, stopping, onFatal } = deps;
    const options = { name: "transactions", task: "loading transactions", intervalMs: LOOP_INTERVAL_MS };
    this.loop = new BackgroundLoop({ ...options, clock, logger, round: () => this.#loadOwned(), onFatal });
    onOwnershipEvent(metadata, (event) => this.#noteEvent(event));
    const endAll = () => {
      for (const coordinator of this.running()) coordinator.end();
    };
    stopping.addEventListener("abort", endAll, { once: true });
  }

  running(): Coordinator[] {
    return [...this.#running.values()];
  }

  /** Throws as a request for the stream does. */
  get(streamName: string): Promise<Coordinator> {
    const known = this.#loads.get(streamName);
    if (known !== undefined) return known;
    const load = this.#load(streamName);
    this.#loads.set(streamName, load);
    load.catch(() => this.#loads.delete(streamName));
    return load;
  }

  async #load(streamName: string): Promise<Coordinator> {
    const { metadata, streams, stopping } = this.deps;
    const epochOf = () => metadata.view.streamByName(streamName)?.streamEpoch;
    // This acquires the stream if necessary, so that its epoch is known before its records are read.
    await streams.head(streamName);
    const streamEpoch = epochOf();
    const onEnded = () => {
      this.#loads.delete(streamName);
      this.#running.delete(streamName);
    };
    const coordinator = await Coordinator.load({ ...this.deps, onEnded }, streamName);
    if (stopping.aborted) throw unavailable("this node is stopping");
    // The event that ends a coordinator may have come during the load.
    if (epochOf() !== streamEpoch || this.#ownerOf(streamName) !== "self") throw changed(streamName);
    this.#running.set(streamName, coordinator);
    coordinator.start();
    return coordinator;
  }

  /** Null if the stream does not exist. */
  #ownerOf(streamName: string): "self" | "other" | "none" | null {
    const { metadata, isOwn } = this.deps;
    const entry = metadata.view.streamByName(streamName);
    if (entry === null) return null;
    const ownership = metadata.view.ownerOf(entry);
    if (ownership === null) return "none";
    return isOwn(ownership.owner.name) ? "self" : "other";
  }

  async #loadOwned(): Promise<void> {
    const missing = COORDINATOR_STREAMS.filter((name) => {
      const owner = this.#running.has(name) ? null : this.#ownerOf(name);
      return owner === "self" || owner === "none";
    });
    const failures: unknown[] = [];
    const load = async (name: string) => {
      try {
        if ((await this.deps.router.route(name, "pico")).kind === "here") await this.get(name);
      } catch (error) {
        if (!isPicoError(error)) throw error;
        if (error.details.ownedElsewhere === undefined) failures.push(error);
      }
    };
    await Promise.all(missing.map(load));
    await this.#handToBrokers();
    // One unreadable stream must not stop the node, as a `corrupt` error from a loop would.
    if (failures.length > 0) throw unavailable(`failed to load ${failures.length} transaction coordinators`, { cause: failures[0] });
  }

  /** A node without a Kafka listener can finish transactions, but no producer reaches it, and nothing else would move its coordinators. */
  async #handToBrokers(): Promise<void> {
    const { metadata, isBroker, liveness } = this.deps;
    if (this.#running.size === 0 || metadata.registration === null || isBroker(metadata.registration)) return;
    const brokers = [...metadata.view.unendedRegistrations()].filter(({ name }) => isBroker(name) && liveness.takesStreams(name));
    const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
    const hand = async ({ log: { streamId } }: Coordinator, at: number) => {
      const toNodeId = brokers[at % brokers.length]?.name.nodeId;
      if (toNodeId === undefined || metadata.view.streamById(streamId)?.transfer !== null) return;
      await metadata.propose({ type: "start_transfer", streamId, toNodeId, deadlineMs }).outcome;
    };
    await Promise.all(this.running().map(hand));
  }

  #noteEvent(event: OwnershipEvent): void {
    if (event.type === "stream_leaving" || event.type === "stream_lost") this.#running.get(event.entry.name)?.end();
    if (event.type === "stream_gained" && event.entry.name.startsWith(STREAM_PREFIX)) this.loop.wake();
  }
}
