/**
 * What becomes of a cluster, as its log and its heartbeats tell: counted by kind, since neither alone says why a stream
 * moved, or that two nodes were at the same recovery. Checks nothing.
 */
import { formatRegistration, type RegistrationName, sameRegistration } from "../../../src/lib/identity/registration.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { Heartbeat } from "../../../src/sql/sql-store.ts";
import type { World } from "../world/world.ts";

export class ClusterWatch {
  /** Moves that operators have asked for, as `name node`. */
  readonly #ordered = new Set<string>();
  /** Target by stream id, of transfers that are stored. */
  readonly #underWay = new Map<number, number>();
  /** Who named a victim last as the one it recovers, by the victim. */
  readonly #recoverers = new Map<string, RegistrationName>();

  constructor(private readonly world: World) {}

  noteOrder(name: string, toNodeId: number): void {
    this.#ordered.add(`${name} ${toNodeId}`);
  }

  /** One that was applied, and the state behind it. */
  noteCommand(view: View, command: Command, proposer: RegistrationName): void {
    const { trace } = this.world;
    switch (command.type) {
      case "start_transfer":
        trace.count(this.#whyMoved(view, command.streamId, command.toNodeId));
        this.#underWay.set(command.streamId, command.toNodeId);
        break;
      case "acquire_stream":
        if (this.#underWay.get(command.streamId) === proposer.nodeId) trace.count("transfer");
        this.#underWay.delete(command.streamId);
        break;
      case "hand_over_stream":
        trace.count("transfer");
        this.#underWay.delete(command.streamId);
        break;
      case "finish_transfer":
        this.#underWay.delete(command.streamId);
        break;
      case "end":
        if (command.victim.nodeId !== proposer.nodeId) trace.count("foreign recovery");
        this.#recoverers.delete(formatRegistration(command.victim));
        break;
      default:
    }
  }

  #whyMoved(view: View, streamId: number, toNodeId: number): string {
    const entry = view.streamById(streamId);
    if (entry !== null && this.#ordered.delete(`${entry.name} ${toNodeId}`)) return "move by order";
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
