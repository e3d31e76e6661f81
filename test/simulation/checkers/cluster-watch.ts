/**
 * Counts cluster events by combining the command log with heartbeats. Neither alone shows why a stream moved, or that two nodes
 * worked on the same recovery. It checks nothing.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../../src/domain/identity/registration.ts";
import type { Heartbeat } from "../../../src/io/sql/sql-store.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { World } from "../world/world.ts";

export class ClusterWatch {
  /** Transfers that operators have requested, as `name node`. */
  readonly #requested = new Set<string>();
  /** The target node of each pending transfer, by stream id. */
  readonly #inFlight = new Map<number, number>();
  /** The node that last reported recovering each fenced registration. */
  readonly #recoverers = new Map<string, RegistrationName>();

  constructor(private readonly world: World) {}

  noteTransferRequest(name: string, toNodeId: number): void {
    this.#requested.add(`${name} ${toNodeId}`);
  }

  /** Called with each applied command and the resulting state. */
  noteCommand(view: View, command: Command, proposer: RegistrationName): void {
    const { trace } = this.world;
    switch (command.type) {
      case "start_transfer":
        trace.count(this.#whyMoved(view, command.streamId, command.toNodeId));
        this.#inFlight.set(command.streamId, command.toNodeId);
        break;
      case "acquire_stream":
        if (this.#inFlight.get(command.streamId) === proposer.nodeId) trace.count("transfer");
        this.#inFlight.delete(command.streamId);
        break;
      case "hand_over_stream":
        trace.count("transfer");
        this.#inFlight.delete(command.streamId);
        break;
      case "finish_transfer":
        this.#inFlight.delete(command.streamId);
        break;
      case "end":
        if (command.victim.nodeId !== proposer.nodeId) trace.count("peer recovery");
        this.#recoverers.delete(formatRegistration(command.victim));
        break;
      default:
    }
  }

  #whyMoved(view: View, streamId: number, toNodeId: number): string {
    const entry = view.streamById(streamId);
    if (entry !== null && this.#requested.delete(`${entry.name} ${toNodeId}`)) return "move by request";
    const ownerId = entry === null ? undefined : view.ownerOf(entry)?.owner.name.nodeId;
    return ownerId !== undefined && view.node(ownerId)?.slots === 0 ? "move by drain" : "move by balance";
  }

  noteBeat({ registration, recovering }: Pick<Heartbeat, "registration" | "recovering">): void {
    if (recovering === null) return;
    const key = formatRegistration(recovering);
    const before = this.#recoverers.get(key);
    if (before !== undefined && !sameRegistration(before, registration)) this.world.trace.count("second recoverer");
    this.#recoverers.set(key, registration);
  }
}
