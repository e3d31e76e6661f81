/** The group's only member with Kafka's classic protocol. As its own leader, it assigns itself what it subscribes to. */
import type { ClassicClaim, ClassicSync, MemberShare } from "../../../../src/services/groups/classic/protocol.ts";
import { type ClassicGroupService, groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { joinRequest } from "../../../services/groups/classic/requests.ts";
import { Actor } from "../../clients/stage.ts";
import { type Deployment, type GroupMember, KAFKA_GROUP, SESSION_MS } from "./deployment.ts";
import { KAFKA_STREAM, type KafkaStage } from "./kafka-stage.ts";

const NEVER = new AbortController().signal;

interface Assignment {
  readonly names: readonly string[];
  readonly assigned: readonly number[];
}

export class ClassicMember extends Actor implements GroupMember {
  readonly protocol = "classic";
  #memberId: string | null = null;
  #generation = 0;
  /** Null while it has to join. */
  #assignment: Assignment | null = null;
  /** Until this true time its session cannot have ended, even by a fast clock. */
  #safeUntilMs = 0;

  constructor(
    private readonly shared: KafkaStage,
    private readonly deployment: Deployment,
    private readonly streamIdOf: (name: string) => number | undefined,
  ) {
    super(shared.stage, "classic kafka member", 400);
  }

  get held(): readonly number[] {
    return this.stage.world.nowMs <= this.#safeUntilMs ? (this.#assignment?.assigned ?? []) : [];
  }

  get #claim(): ClassicClaim {
    return { memberId: this.#memberId ?? "", instanceId: null, generation: this.#generation };
  }

  protected async act(): Promise<void> {
    const isWanted = this.deployment.protocol === this.protocol;
    if (!isWanted && (this.#memberId === null || this.prng.chance(0.2))) await this.leave();
    else await this.heartbeat();
  }

  async leave(): Promise<void> {
    if (this.#memberId === null) return;
    const claim = this.#claim;
    this.#memberId = null;
    this.#assignment = null;
    await this.#send("leave", (classic) => classic.leave(KAFKA_GROUP, [claim]));
  }

  async heartbeat(): Promise<boolean> {
    const sentMs = this.stage.world.nowMs;
    const claim = this.#claim;
    const isMember = await (this.#assignment === null
      ? this.#join()
      : this.#send("heartbeat", (classic) => classic.heartbeat(KAFKA_GROUP, claim).then(() => true)));
    if (isMember !== true) return false;
    this.#safeUntilMs = sentMs + SESSION_MS / 2;
    this.deployment.checkSingleHolder(this);
    return this.#assignment?.names.includes(KAFKA_STREAM) ?? false;
  }

  async #join(): Promise<boolean> {
    const subscription = [KAFKA_STREAM, ...this.stage.plans.map(({ name }) => name).filter(() => this.prng.chance(0.5))].sort();
    const protocols = [{ name: "range", metadata: subscription.join() }];
    const profile = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: SESSION_MS, subscription, protocols };
    const request = { ...joinRequest(this.#memberId, profile), needsIdFirst: true };
    const joined = await this.#send("join", (classic) => classic.join(KAFKA_GROUP, request, NEVER));
    if (joined === null) return false;
    this.#memberId = joined.memberId;
    if (joined.kind !== "joined") return false;
    this.#generation = joined.generation;
    const shares = new Map([[joined.memberId, this.#shareOf(subscription)]]);
    const narrow: ClassicSync["narrow"] = (_share, mayRead) => this.#shareOf(subscription.filter(mayRead));
    const sync = { ...this.#claim, protocolType: null, protocolName: null, shares, narrow };
    const synced = await this.#send("sync", (classic) => classic.sync(KAFKA_GROUP, sync, NEVER));
    this.#assignment = synced === null ? null : JSON.parse(synced.assignment);
    return synced !== null;
  }

  /** Its bytes are an `Assignment` in JSON. */
  #shareOf(names: readonly string[]): MemberShare {
    const assigned = names.flatMap((name) => this.streamIdOf(name) ?? []);
    return { assignment: JSON.stringify({ names, assigned }), assigned };
  }

  /** Returns null if the request fails. */
  async #send<Result>(what: string, request: (classic: ClassicGroupService) => Promise<Result>): Promise<Result | null> {
    const response = await this.shared.client.ask(
      `classic kafka ${what}`,
      { name: groupStreamName(KAFKA_GROUP), detail: ` by ${this.#memberId} in generation ${this.#generation}` },
      (_streams, _topics, { groups }) => request(groups.classic),
      SESSION_MS / 4,
    );
    if (response.kind === "value") return response.value;
    const code = response.kind === "rejected" ? response.error.code : null;
    if (code === "unknown_member") {
      const { world } = this.stage;
      world.check(this.#assignment === null || world.nowMs > this.#safeUntilMs, () => `${this.name} was removed within its session`);
      this.#memberId = null;
    }
    if (code === "unknown_member" || code === "illegal_generation" || code === "rebalance_in_progress") this.#assignment = null;
    return null;
  }
}
