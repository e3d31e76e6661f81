/**
 * A member of a group, with one request to the coordinator in flight. It joins, reads its units, commits, and hands units over as the
 * manual says. It also leaves, crashes, stalls past its timeouts, and tries to commit for units that it has given up.
 */
import type { ClientResponse } from "../../clients/client.ts";
import type { GroupRequests } from "../../clients/group-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import { FENCING_ERRORS, type GroupModel } from "../../model/groups/group-model.ts";
import { MemberModel, type Tenure } from "../../model/groups/member-model.ts";
import type { UnitCatalog } from "../../model/groups/unit-catalog.ts";
import type { GroupOptions } from "../../scenario/group-options.ts";

/** What the consumers of one group share, in addition to the stage. */
export interface GroupStage {
  readonly stage: Stage;
  readonly options: GroupOptions;
  readonly catalog: UnitCatalog;
  readonly model: GroupModel;
  readonly requests: GroupRequests;
}

/** After the main phase, a consumer only keeps its session. Then it reads what is left, and then it leaves. */
export type LastPhase = "idle" | "drain" | "leave";

const READS_PER_ACTION_MAX = 3;
const DRAIN_PAUSE_MS = 100;
/** Mean pause after a failed join. */
const BACKOFF_MS = 500;

export class Consumer extends ClientActor {
  lastPhase: LastPhase = "idle";
  readonly #isIncremental: boolean;
  readonly #instanceId: string | null;
  /** Null until a join succeeds. */
  #member: MemberModel | null = null;
  /** The id to join with. */
  #memberId: string | null = null;
  /** The member ids and instance ids of joins that got no response. Such a join may still arrive, and give up the member's units. */
  readonly #lostJoins = new Set<string | null>();
  #revision = 0;
  /** The units that are no longer in an incremental member's assignment. */
  #revoked: Tenure[] = [];
  #lastGivenUp: Tenure | null = null;
  #heartbeatDueMs = 0;

  constructor(
    private readonly group: GroupStage,
    name: string,
    private readonly subscription: readonly string[],
  ) {
    super(group.stage, name, group.options.thinkMs);
    this.#isIncremental = this.prng.chance(group.options.incrementalChance);
    this.#instanceId = this.prng.chance(0.25) ? name : null;
  }

  override async run(): Promise<void> {
    await super.run();
    while (this.lastPhase !== "leave") {
      await this.act();
      await this.sleep(this.lastPhase === "idle" ? this.#heartbeatEveryMs : DRAIN_PAUSE_MS);
    }
    if (this.#member !== null) await this.#leave(this.#member);
  }

  get #heartbeatEveryMs(): number {
    return this.group.options.sessionTimeoutMs / 3;
  }

  protected override drawRestMs(): number {
    return Math.min(super.drawRestMs(), this.#heartbeatEveryMs);
  }

  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const { options, requests } = this.group;
    const member = this.#member;
    if (member === null) return this.#join();
    const hasRead = (!stage.isOver || this.lastPhase === "drain") && (await this.#read(member));
    if (!stage.isOver) {
      if (prng.chance(options.crashChance)) return this.#crash(member);
      if (prng.chance(options.leaveChance)) return this.#leave(member);
      if (prng.chance(options.stallChance)) await this.#stall();
      if (prng.chance(0.05)) await requests.offsets();
      if (prng.chance(0.1)) await this.#commitGivenUp(member);
    }
    if (stage.isOver || prng.chance(0.6)) await this.#commit(member);
    if (this.#member !== member) return;
    if (this.#isIncremental) await this.#followAssignment(member, hasRead);
    else if (stage.world.nowMs >= this.#heartbeatDueMs || prng.chance(0.3)) await this.#heartbeat(member);
  }

  async #join(): Promise<void> {
    const { prng, stage, subscription, name: clientId } = this;
    const { options, requests, model } = this.group;
    const { sessionTimeoutMs, rebalanceTimeoutMs } = options;
    const [memberId, instanceId] = [this.#memberId, this.#instanceId];
    const timeouts = { sessionTimeoutMs, rebalanceTimeoutMs };
    const isImpatient = !stage.isOver && prng.chance(0.05);
    const sentMs = stage.world.nowMs;
    const response = await requests.join(
      { subscription, memberId, instanceId, clientId, ...timeouts, isIncremental: this.#isIncremental },
      isImpatient ? prng.between(10, 1000) : rebalanceTimeoutMs + requests.timeoutMs,
    );
    if (response.kind === "lost" && (memberId ?? instanceId) !== null) this.#lostJoins.add(memberId ?? instanceId);
    if (response.kind === "rejected" && response.error.code === "unknown_member") this.#memberId = null;
    if (response.kind !== "value") return this.sleep(prng.around(BACKOFF_MS));
    const { generation, revision, units, memberId: joinedId } = response.value;
    const hasLostJoin = this.#lostJoins.has(joinedId) || this.#lostJoins.has(instanceId);
    const leaseMs = hasLostJoin ? 0 : Math.min(sessionTimeoutMs, rebalanceTimeoutMs);
    const member = new MemberModel({ memberId: joinedId, instanceId, generation }, leaseMs);
    member.renewLease(sentMs);
    model.sawAssignment(member, units, sentMs);
    stage.world.trace.count(this.#isIncremental ? "group join, incremental" : "group join, rejoining");
    this.#member = member;
    this.#memberId = joinedId;
    this.#revision = revision;
  }

  /** Reads the units that are known to have records, and sometimes others. Returns false if it read none. */
  async #read({ tenures }: MemberModel): Promise<boolean> {
    const { prng, stage } = this;
    const { catalog, requests } = this.group;
    const due = [...tenures.values()].filter((tenure) => {
      const { streamId, position } = tenure;
      return (
        !catalog.isGone(streamId) && !this.#revoked.includes(tenure) && ((position ?? 0) < catalog.tail(streamId) || prng.chance(0.05))
      );
    });
    while (!stage.isOver && due.length > READS_PER_ACTION_MAX) due.splice(prng.below(due.length), 1);
    const drawBounds = () => ({ recordsMax: stage.isOver || prng.chance(0.5) ? 0 : prng.between(1, 10), bytesMax: 100_000 });
    await Promise.all(due.map((tenure) => requests.consume(tenure, drawBounds())));
    return due.length > 0;
  }

  /** Returns whether everything that the member has read is committed. */
  async #commit(member: MemberModel): Promise<boolean> {
    const { catalog, requests } = this.group;
    const due = [...member.tenures.values()].filter(
      ({ streamId, position, committed }) => position !== committed && !catalog.isGone(streamId),
    );
    if (due.length === 0) return true;
    const response = await requests.commit(member, due);
    this.#noteFenced(member, response);
    return response.kind === "value";
  }

  async #commitGivenUp(member: MemberModel): Promise<void> {
    const tenure = this.#lastGivenUp;
    this.#lastGivenUp = null;
    if (tenure === null || tenure.position === null || member.tenures.has(tenure.streamId)) return;
    // A copy, because the commit says nothing about how the tenure ended.
    await this.group.requests.commit(member, [{ ...tenure }]);
  }

  async #heartbeat(member: MemberModel): Promise<void> {
    this.#heartbeatDueMs = this.stage.world.nowMs + this.#heartbeatEveryMs;
    const response = await this.group.requests.heartbeat(member);
    this.#noteFenced(member, response);
    if (response.kind !== "rejected" || response.error.code !== "rebalance_in_progress" || !(await this.#commit(member))) return;
    this.#giveUpAll(member);
    await this.#join();
  }

  async #followAssignment(member: MemberModel, hasRead: boolean): Promise<void> {
    const { prng, stage } = this;
    // Sometimes the member takes several heartbeats to finish a unit.
    if (this.#revoked.length > 0 && prng.chance(0.8) && (await this.#commit(member))) this.#giveUp(member, this.#revoked.splice(0));
    if (this.#member !== member) return;
    const isHandingOver = this.#revoked.length > 0;
    const isIdle = stage.isOver && this.lastPhase === "idle";
    const waitMs = hasRead || isHandingOver || isIdle ? 0 : prng.below(this.#heartbeatEveryMs / 2);
    const response = await this.group.requests.awaitAssignment(member, this.#revision, isHandingOver, waitMs);
    this.#noteFenced(member, response);
    if (response.kind !== "value") return;
    const { revision, units } = response.value;
    this.#revision = revision;
    this.#revoked = [...member.tenures.values()].filter((tenure) => !units.some(({ streamId }) => streamId === tenure.streamId));
  }

  async #leave(member: MemberModel): Promise<void> {
    if (!(await this.#commit(member))) return;
    this.#giveUpAll(member);
    this.#memberId = null;
    await this.group.requests.leave(member);
  }

  async #crash(member: MemberModel): Promise<void> {
    this.stage.world.trace.count("group member crashes");
    this.#giveUpAll(member);
    this.#memberId = null;
    await this.sleep(this.prng.around(this.#heartbeatEveryMs));
  }

  #stall(): Promise<void> {
    this.stage.world.trace.count("group member stalls");
    return this.sleep(this.group.options.sessionTimeoutMs * this.prng.magnitude(0.5, 3));
  }

  #noteFenced(member: MemberModel, response: ClientResponse<unknown>): void {
    if (response.kind !== "rejected" || !FENCING_ERRORS.has(response.error.code)) return;
    this.#giveUpAll(member);
    if (response.error.code === "unknown_member") this.#memberId = null;
  }

  #giveUpAll(member: MemberModel): void {
    this.#giveUp(member, [...member.tenures.values()]);
    this.#revoked = [];
    this.#member = null;
  }

  #giveUp(member: MemberModel, tenures: readonly Tenure[]): void {
    for (const { streamId } of tenures) member.tenures.delete(streamId);
    if (tenures.length > 0) this.#lastGivenUp = this.prng.pick(tenures);
  }
}
