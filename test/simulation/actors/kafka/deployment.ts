/** The members of the Kafka group, whose application changes its group protocol from time to time. */
import type { KafkaProtocol } from "../../../../src/services/groups/core/group-service.ts";
import type { World } from "../../world/world.ts";

export const KAFKA_GROUP = "kafka";
export const SESSION_MS = 20_000;
const PROTOCOL_MS = 8000;

export interface GroupMember {
  readonly name: string;
  readonly protocol: KafkaProtocol;
  /** The streams that it may be reading. None once its session may have ended. */
  readonly held: readonly number[];
  /** Returns whether the member has reached its target. */
  heartbeat(): Promise<boolean>;
  leave(): Promise<void>;
}

export class Deployment {
  readonly members: GroupMember[] = [];

  /** A run is short, so the seed decides which change comes first. */
  readonly #shiftMs: number;

  constructor(private readonly world: World) {
    this.#shiftMs = world.prng.branch("deployment").between(0, 2 * PROTOCOL_MS);
  }

  /** The members of the other protocol leave one by one, and stay away. */
  get protocol(): KafkaProtocol {
    return Math.floor((this.world.nowMs + this.#shiftMs) / PROTOCOL_MS) % 2 === 0 ? "consumer" : "classic";
  }

  /** Call it when a member learns of its assignment. */
  checkSingleHolder(member: GroupMember): void {
    const { world } = this;
    for (const other of this.members) {
      if (other === member || other.held.length === 0) continue;
      if (other.protocol !== member.protocol) {
        world.trace.count(`kafka ${member.protocol} member waits`);
        if (member.held.length > 0) world.trace.count("kafka members of both protocols read");
      }
      const shared = member.held.find((streamId) => other.held.includes(streamId));
      world.check(shared === undefined, () => `${member.name} was given stream ${shared}, which ${other.name} holds`);
    }
  }
}
