/** Implements `GroupService` for one node. */
import { isPicoError, PicoError, unavailable } from "../lib/errors.ts";
import { type Random, randomHex } from "../lib/random.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../metadata/log/refresh-view.ts";
import { requireUpgradedNodes } from "../metadata/log/upgraded-nodes.ts";
import type { ListenerKind } from "../ownership/router.ts";
import { STATE_STREAM } from "../streams/state-log.ts";
import type { StreamService } from "../streams/stream-service.ts";
import { liveEntry, sourceName } from "../topics/live-entry.ts";
import type { TopicService } from "../topics/topic-service.ts";
import type { Coordinator } from "./coordinator.ts";
import { CoordinatorTable, type CoordinatorTableDeps } from "./coordinator-table.ts";
import { describeGroup } from "./describe.ts";
import {
  type Assignment,
  type CommittedOffset,
  type GroupDescription,
  type GroupGuard,
  type GroupService,
  groupOfStream,
  groupStreamName,
  type HeldUnits,
  type JoinRequest,
  type MemberClaim,
  type UnitCommit,
} from "./group-service.ts";
import { unknownMember } from "./membership.ts";
import { resolveCommits } from "./offsets.ts";
import { findUnit, unitName } from "./units.ts";

export interface GroupsDeps extends CoordinatorTableDeps {
  readonly random: Random;
  readonly metadata: Metadata;
  readonly streams: StreamService;
  readonly topics: Pick<TopicService, "tailsOf">;
}

export class Groups implements GroupService {
  readonly #table: CoordinatorTable;
  readonly #guard: GroupGuard | null;

  constructor(
    private readonly deps: GroupsDeps,
    table = new CoordinatorTable(deps),
    guard: GroupGuard | null = null,
  ) {
    this.#table = table;
    this.#guard = guard;
  }

  guardedBy(guard: GroupGuard): GroupService {
    return new Groups(this.deps, this.#table, guard);
  }

  async join(group: string, request: JoinRequest, signal: AbortSignal): Promise<Assignment> {
    // The first assignment should include a stream that was just created on another node.
    await refreshView(this.deps.metadata);
    const coordinator = request.memberId === null ? await this.#create(group) : await this.#ofMember(group, request.memberId);
    // Again, without an await before the join: two tokens may have created the group together.
    this.#guard?.(coordinator.streamNames());
    return coordinator.join(request, `${request.clientId}-${randomUuid(this.deps.random)}`, signal);
  }

  async assignment(group: string, claim: MemberClaim): Promise<Assignment> {
    const coordinator = await this.#ofMember(group, claim.memberId);
    return coordinator.respond(() => {
      const member = coordinator.membership.check(claim);
      coordinator.membership.checkStable(member);
      return coordinator.assignmentOf(member);
    });
  }

  async heartbeat(group: string, claim: MemberClaim): Promise<void> {
    const coordinator = await this.#ofMember(group, claim.memberId);
    return coordinator.respond(() => coordinator.membership.checkStable(coordinator.renewSession(claim)));
  }

  async awaitAssignment(group: string, claim: MemberClaim, held: HeldUnits, signal: AbortSignal): Promise<Assignment> {
    return (await this.#ofMember(group, claim.memberId)).awaitAssignment(claim, held, signal);
  }

  async leave(group: string, claim: MemberClaim): Promise<void> {
    return (await this.#ofMember(group, claim.memberId)).leave(claim);
  }

  async commit(group: string, commits: readonly UnitCommit[], claim: MemberClaim | null): Promise<void> {
    const { metadata } = this.deps;
    if (commits.some(({ unit }) => findUnit(metadata.view, unit) === null)) await requireCurrentView(metadata);
    if (claim !== null) return (await this.#ofMember(group, claim.memberId)).commit(commits, claim);
    // A commit that is rejected must not create the group.
    resolveCommits(metadata.view, commits);
    return (await this.#create(group)).commit(commits, null);
  }

  async offsets(group: string, names: readonly string[]): Promise<ReadonlyMap<string, CommittedOffset>> {
    const { view } = this.deps.metadata;
    const coordinator = await this.#find(group);
    if (coordinator === null) return new Map();
    const wanted = new Set(names);
    return coordinator.respond(() => {
      const found = new Map<string, CommittedOffset>();
      for (const [streamId, offset] of coordinator.offsets.byStreamId) {
        const entry = liveEntry(view, streamId);
        const unit = entry === null ? "" : unitName(view, entry);
        if (entry !== null && (wanted.size === 0 || wanted.has(unit) || wanted.has(sourceName(view, entry)))) found.set(unit, offset);
      }
      return found;
    });
  }

  async describe(group: string, listener: ListenerKind): Promise<GroupDescription> {
    const { metadata, topics } = this.deps;
    return describeGroup(metadata.view, await this.#require(group), (streamIds) => topics.tailsOf(streamIds, listener));
  }

  async delete(group: string): Promise<void> {
    const coordinator = await this.#require(group);
    const { log, membership } = coordinator;
    const tail = await coordinator.respond(() => {
      const count = membership.members.size;
      if (count > 0) throw new PicoError("conflict", `group ${JSON.stringify(group)} still has members (${count}); stop them first`);
      return log.tail;
    });
    await this.deps.streams.delete(log.name, ({ streamId, nextOffset }) => {
      if (streamId !== log.streamId || nextOffset !== tail)
        throw unavailable(`group ${JSON.stringify(group)} changed while it was being deleted`);
    });
  }

  async list(
    prefix: string,
    after: string | null,
    limit: number,
  ): Promise<{ readonly groups: readonly string[]; readonly hasMore: boolean }> {
    const { metadata } = this.deps;
    await refreshView(metadata);
    const entries = metadata.view.listStreams(groupStreamName(prefix), after === null ? null : groupStreamName(after), limit + 1);
    return { groups: entries.slice(0, limit).map(({ name }) => groupOfStream(name)), hasMore: entries.length > limit };
  }

  async #find(group: string): Promise<Coordinator | null> {
    try {
      const coordinator = await this.#table.get(groupStreamName(group));
      this.#guard?.(coordinator.streamNames());
      return coordinator;
    } catch (error) {
      if (isPicoError(error, "not_found")) return null;
      throw error;
    }
  }

  async #require(group: string): Promise<Coordinator> {
    const coordinator = await this.#find(group);
    if (coordinator === null) throw new PicoError("not_found", `there is no group ${JSON.stringify(group)}`);
    return coordinator;
  }

  async #ofMember(group: string, memberId: string): Promise<Coordinator> {
    const coordinator = await this.#find(group);
    if (coordinator === null) throw unknownMember(memberId);
    return coordinator;
  }

  async #create(group: string): Promise<Coordinator> {
    const { metadata, streams } = this.deps;
    const known = await this.#find(group);
    if (known !== null) return known;
    // An older node could be given the group's stream, and would not coordinate it.
    requireUpgradedNodes(metadata.view, "groups");
    await streams.create({ ...STATE_STREAM, records: [], name: groupStreamName(group) });
    const created = await this.#find(group);
    if (created === null) throw unavailable(`group ${JSON.stringify(group)} was deleted while it was being created`);
    return created;
  }
}

/** A version 4 UUID. */
function randomUuid(random: Random): string {
  return randomHex(random, 16).replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
}
