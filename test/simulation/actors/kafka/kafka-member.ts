/** A member with Kafka's consumer protocol. Like real clients, it takes time to apply an assignment, and reports only changes. */
import { type ConsumerHeartbeat, groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { Actor } from "../../clients/stage.ts";
import { type Deployment, type GroupMember, KAFKA_GROUP, SESSION_MS } from "./deployment.ts";
import { KAFKA_STREAM, type KafkaStage } from "./kafka-stage.ts";

/** Longer than a run, so that a hand-over that is stuck is noticed. */
const REBALANCE_MS = 2 ** 31 - 1;

export class KafkaMember extends Actor implements GroupMember {
  readonly protocol = "consumer";
  #joinCount = 0;
  #epoch = 0;
  #assigned: readonly number[] = [];
  #holding: ReadonlySet<number> = new Set();
  #mustReport = true;
  /** Until this true time its session cannot have ended, even by a fast clock. */
  #safeUntilMs = 0;

  constructor(
    private readonly shared: KafkaStage,
    name: string,
    private readonly deployment: Deployment,
    private readonly assignor: ConsumerHeartbeat["assignor"],
  ) {
    super(shared.stage, name, 400);
  }

  get held(): readonly number[] {
    return this.stage.world.nowMs > this.#safeUntilMs ? [] : [...this.#holding, ...this.#assigned];
  }

  protected async act(): Promise<void> {
    const isWanted = this.deployment.protocol === this.protocol;
    if (this.#epoch !== 0 && this.prng.chance(isWanted ? 0.05 : 0.3)) await this.leave(isWanted && this.prng.chance(0.5));
    else if (this.#epoch !== 0 || isWanted) await this.heartbeat();
  }

  async leave(meansToReturn = false): Promise<void> {
    if (this.#epoch === 0) return;
    const request = this.#request(meansToReturn ? -2 : -1);
    this.#restart();
    await this.#send(request);
  }

  async heartbeat(): Promise<boolean> {
    const { world } = this.stage;
    if (this.prng.chance(0.6) && [...this.#holding].join() !== this.#assigned.join()) {
      this.#holding = new Set(this.#assigned);
      this.#mustReport = true;
    }
    const sentMs = world.nowMs;
    const response = await this.#send(this.#request(this.#epoch));
    this.#mustReport = response.kind !== "value";
    if (response.kind !== "value") {
      const isRemoved = response.kind === "rejected" && ["unknown_member", "illegal_generation", "fenced"].includes(response.error.code);
      world.check(!isRemoved || world.nowMs > this.#safeUntilMs, () => `${this.name} was removed within its session`);
      if (isRemoved || this.#epoch === 0) this.#restart();
      return false;
    }
    const { epoch, assigned, isSettled } = response.value;
    world.check(epoch >= this.#epoch, () => `the epoch of ${this.name} fell from ${this.#epoch} to ${epoch}`);
    if (epoch > this.#epoch) world.trace.count("kafka member reassigned");
    const gains = assigned.some((streamId) => !this.#assigned.includes(streamId));
    const loses = this.#assigned.some((streamId) => !assigned.includes(streamId));
    world.check(!(gains && loses), () => `${this.name} went from streams ${this.#assigned} to ${assigned} in one step`);
    // An assignment that replaces one which was never applied is acknowledged too.
    this.#mustReport = assigned.join() !== this.#assigned.join() && assigned.join() === [...this.#holding].join();
    [this.#epoch, this.#assigned, this.#safeUntilMs] = [epoch, assigned, sentMs + SESSION_MS / 2];
    this.deployment.checkSingleHolder(this);
    return isSettled;
  }

  #restart(): void {
    this.#joinCount += 1;
    [this.#epoch, this.#assigned, this.#holding, this.#safeUntilMs, this.#mustReport] = [0, [], new Set(), 0, true];
  }

  #request(epoch: number): ConsumerHeartbeat {
    const isJoin = epoch === 0;
    return {
      memberId: `${this.name}.${this.#joinCount}`,
      instanceId: this === this.deployment.members[0] ? "static" : null,
      epoch,
      clientId: this.name,
      clientHost: "",
      zone: null,
      sessionTimeoutMs: SESSION_MS,
      rebalanceTimeoutMs: isJoin ? REBALANCE_MS : null,
      assignor: isJoin ? this.assignor : null,
      // Members differ, so that in a change of protocol each side has streams that the other does not subscribe to.
      names: isJoin ? this.stage.plans.map(({ name }) => name).filter(() => this.prng.chance(0.5)) : null,
      pattern: isJoin ? "kafka.*" : null,
      holding: this.#mustReport ? this.#holding : null,
      match: async () => [KAFKA_STREAM, ...this.shared.forks],
    };
  }

  #send(request: ConsumerHeartbeat) {
    return this.shared.client.ask(
      "kafka heartbeat",
      { name: groupStreamName(KAFKA_GROUP), detail: ` by ${request.memberId} in epoch ${request.epoch}` },
      (_streams, _topics, { groups }) => groups.consumer.heartbeat(KAFKA_GROUP, request),
      SESSION_MS / 4,
    );
  }
}
