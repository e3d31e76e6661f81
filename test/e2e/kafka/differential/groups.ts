/**
 * A sequence of requests about one group. Members come and go, and in every phase of each rebalance a few random requests probe
 * the group. Timeouts are too long to expire, so the outcome does not depend on timing.
 */
import { encodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { subscriptionTo } from "../../../api/kafka/groups/group-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { type GroupState, type Member, probeGroup } from "./group-probes.ts";
import type { Request, Response } from "./peer.ts";
import type { Exchange, Session } from "./session.ts";

const ROUNDS = 6;
const MEMBERS_MAX = 3;
const TIMEOUT_MS = 300_000;

export async function playGroup(session: Session): Promise<void> {
  const group = new Group(session);
  await session.createTopic(group.topic, 2);
  await session.createTopic(group.otherTopic, 1);
  for (let round = 0; round < ROUNDS; round++) {
    await probeGroup(session, group, 6);
    await group.change();
  }
  await probeGroup(session, group, 6);
}

class Group implements GroupState {
  readonly groupId: string;
  readonly topic: string;
  readonly otherTopic: string;
  /** The leader is the first. */
  readonly members: Member[] = [];
  readonly formerMembers: Member[] = [];
  generationId = 0;
  isRebalancing = false;
  #aliasCount = 0;

  constructor(private readonly session: Session) {
    this.groupId = session.prefix;
    this.topic = session.prefix;
    this.otherTopic = `${session.prefix}-other`;
  }

  async change(): Promise<void> {
    const { session, members } = this;
    if (members.length === 0 || (members.length < MEMBERS_MAX && session.chance(0.45))) return this.#add();
    const member = session.random.pick(members);
    if (member.groupInstanceId !== null && session.chance(0.5)) return this.#restart(member);
    // Among several remaining members, Kafka picks the next leader at random.
    if (session.chance(0.7) && (member !== members[0] || members.length <= 2)) return this.#remove(member);
    member.subscription = subscriptionTo(this.topic, `${this.topic}-${++this.#aliasCount}`);
    return this.#rebalance(new Map([[member, this.#startJoin(member)]]));
  }

  async #add(): Promise<void> {
    const { session } = this;
    const memberId = `member-${++this.#aliasCount}`;
    const groupInstanceId = session.chance(0.3) ? `instance-${this.#aliasCount}` : null;
    const member = { memberId, groupInstanceId, subscription: subscriptionTo(this.topic) };
    let join = this.#startJoin(member, { memberId: "" });
    if (join.version >= 4 && groupInstanceId === null) {
      await this.#learnId(member, join);
      await session.finish(join);
      join = this.#startJoin(member);
    }
    this.members.push(member);
    await this.#rebalance(new Map([[member, join]]));
  }

  /** A static member comes back without its id. It gets its assignment again, and no rebalance starts. */
  async #restart(member: Member): Promise<void> {
    this.formerMembers.push({ ...member });
    member.memberId = `member-${++this.#aliasCount}`;
    const join = this.#startJoin(member, { memberId: "" });
    await this.#learnId(member, join);
    await this.session.finish(join);
    await this.session.finish(this.#startSync(member, []));
  }

  async #remove(member: Member): Promise<void> {
    const { session, members, groupId } = this;
    const version = session.versionOf("LeaveGroup");
    const { memberId, groupInstanceId } = member;
    const identity = { memberId: groupInstanceId !== null && session.chance(0.5) ? "" : memberId, groupInstanceId };
    await session.send("LeaveGroup", { groupId, ...(version >= 3 ? { members: [identity] } : { memberId }) }, { version });
    this.formerMembers.push(...members.splice(members.indexOf(member), 1));
    if (members.length > 0) await this.#rebalance(new Map());
  }

  /** `joins` are those that have been sent. */
  async #rebalance(joins: Map<Member, Exchange<"JoinGroup">>): Promise<void> {
    const { session, members } = this;
    this.isRebalancing = true;
    if (joins.size < members.length) {
      await this.#awaitRebalance();
      // A member whose first join is waiting has no alias yet.
      const known = members.filter((member) => joins.get(member)?.body.memberId !== "");
      await probeGroup(session, { ...this, members: known, hasUnnamedMember: known.length < members.length }, 3);
    }
    for (const member of members) if (!joins.has(member)) joins.set(member, this.#startJoin(member));
    for (const [member, join] of joins) await this.#learnId(member, join);
    for (const join of joins.values()) this.generationId = (await session.finish(join)).generationId;
    await probeGroup(session, this, 3);
    const assignments = members.map(({ memberId }, index) => {
      const assignedPartitions = [{ topic: this.topic, partitions: [0, 1].filter((partition) => partition % members.length === index) }];
      return { memberId, assignment: encodeConsumerMessage("ConsumerProtocolAssignment", 0, { assignedPartitions }) };
    });
    const given = session.mostly(assignments, assignments.slice(1));
    const syncs = members.toReversed().map((member) => this.#startSync(member, member === members[0] ? given : []));
    for (const sync of syncs) await session.finish(sync);
    this.isRebalancing = false;
  }

  async #awaitRebalance(): Promise<void> {
    for (const [name, peer] of Object.entries(this.session.peers)) {
      await eventually(`the rebalance has started (${name})`, async () => {
        const described = await peer.request("DescribeGroups", 5, { groups: [this.groupId] });
        const group = typeof described === "string" ? undefined : described.groups[0];
        return group?.groupState === "PreparingRebalance" && group.members.length === this.members.length;
      });
    }
  }

  #startJoin({ memberId, groupInstanceId, subscription }: Member, fields: Request<"JoinGroup"> = {}): Exchange<"JoinGroup"> {
    const version = this.session.versionOf("JoinGroup", groupInstanceId === null ? 0 : 5);
    const protocols = ["range", "roundrobin"].map((name) => ({ name, metadata: subscription }));
    const timeouts = { sessionTimeoutMs: TIMEOUT_MS, rebalanceTimeoutMs: TIMEOUT_MS };
    const body = { groupId: this.groupId, memberId, groupInstanceId, protocolType: "consumer", protocols, ...timeouts, ...fields };
    return this.session.start("JoinGroup", body, { version });
  }

  #startSync({ memberId, groupInstanceId }: Member, assignments: Request<"SyncGroup">["assignments"] = []): Exchange<"SyncGroup"> {
    const { groupId, generationId, session } = this;
    const version = session.versionOf("SyncGroup", groupInstanceId === null ? 0 : 3);
    const protocol = { protocolType: "consumer", protocolName: "range" };
    return session.start("SyncGroup", { groupId, generationId, memberId, groupInstanceId, assignments, ...protocol }, { version });
  }

  async #learnId(member: Member, join: Exchange<"JoinGroup">): Promise<void> {
    const hasId = ({ errorCode }: Response<"JoinGroup">) => errorCode === 0 || errorCode === ERROR_CODES.MEMBER_ID_REQUIRED;
    const outcomes = await join.outcomes;
    for (const side of ["ours", "kafka"] as const) {
      const outcome = outcomes[side];
      if (typeof outcome !== "string" && hasId(outcome)) this.session.peers[side].name(outcome.memberId, member.memberId);
    }
  }
}
