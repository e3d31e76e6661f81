/** Implements `GroupService` for one node. */
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { liveEntry, sourceName } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { OwnerCallsDeps } from "../cluster/owner-calls.ts";
import { findUnit, streamsOf, unitName, unitsOf } from "../cluster/units.ts";
import type { JobOutputs } from "../readers/job-outputs.ts";
import type { ReaderKind } from "../readers/reader.ts";
import type { StreamService } from "../streams/stream-service.ts";
import { describeGroup, summarize } from "./catalog/describe.ts";
import { GroupDirectory } from "./catalog/directory.ts";
import { GroupSummaries } from "./catalog/summaries.ts";
import type { Coordinator } from "./coordinator/coordinator.ts";
import { CHANGE_ALL, CONSUME, DESCRIBE, GroupLookup, newMemberId } from "./coordinator/lookup.ts";
import type {
  Assignment,
  ClassicGroupService,
  CommittedOffset,
  DescribeOptions,
  GroupDescription,
  GroupFilter,
  GroupGuard,
  GroupOverview,
  GroupPage,
  GroupService,
  GroupsByUse,
  GroupTotals,
  GroupUse,
  HeldUnits,
  JoinRequest,
  JoinResponse,
  MemberClaim,
  UnitCommit,
} from "./core/group-service.ts";
import type { StoredOffset } from "./core/record-format.ts";
import { type GroupHostDeps, hostGroups } from "./host.ts";
import { ClassicGroups } from "./kafka/classic-groups.ts";
import { outputPrefixesOfClassicGroups } from "./kafka/classic-outputs.ts";
import { ConsumerGroups } from "./kafka/consumer-groups.ts";
import { TransactionalOffsets } from "./kafka/transactional-offsets.ts";
import { resolveCommits } from "./offsets/offsets.ts";

const FOLLOW_INTERVAL_MS = 30_000;

export interface GroupsDeps extends GroupHostDeps, Pick<OwnerCallsDeps, "router" | "holds" | "peers"> {
  readonly random: Random;
  readonly metadata: Metadata;
  readonly streams: StreamService;
}

export class Groups implements GroupService {
  readonly classic: ClassicGroupService;
  readonly consumer: ConsumerGroups;
  readonly transactional: TransactionalOffsets;
  readonly directory: GroupDirectory;

  constructor(
    private readonly deps: GroupsDeps,
    private readonly hosted = hostGroups(deps),
    private readonly lookup = new GroupLookup(deps, hosted.host),
    private readonly summaries = new GroupSummaries(deps, hosted.host),
  ) {
    this.classic = new ClassicGroups(deps, lookup);
    this.consumer = new ConsumerGroups(deps, lookup);
    this.transactional = new TransactionalOffsets(lookup);
    this.directory = new GroupDirectory(deps, lookup);
  }

  get readers(): ReaderKind {
    return this.hosted.readers;
  }

  /** Returns the number of members of each group in this node's memory. */
  loadedMemberCounts(): number[] {
    return this.lookup.loaded().map(({ memberCount }) => memberCount);
  }

  /** The loop must run while the node is serving. See `kafka/classic-outputs.ts`. */
  createOutputLoop(outputs: JobOutputs, onFatal: (error: unknown) => void): BackgroundLoop {
    const { clock, log: logger } = this.deps;
    const round = (): Promise<void> => outputs.followPrefixes(outputPrefixesOfClassicGroups(this.lookup.loaded()));
    const task = "following the outputs of jobs for groups";
    return new BackgroundLoop({ name: "group_outputs", task, intervalMs: FOLLOW_INTERVAL_MS, clock, logger, round, onFatal });
  }

  guardedBy(guard: GroupGuard): GroupService {
    return new Groups(this.deps, this.hosted, this.lookup.guardedBy(guard), this.summaries);
  }

  forClient(clientGone: AbortSignal): GroupService {
    return new Groups(this.deps, this.hosted, this.lookup.forClient(clientGone), this.summaries);
  }

  async join(group: string, request: JoinRequest, signal: AbortSignal): Promise<JoinResponse> {
    // The first assignment should include a stream that was just created on another node.
    await refreshView(this.deps.metadata);
    const use: GroupUse = { kind: "join", protocolType: "", instanceId: request.instanceId };
    const coordinator =
      request.memberId === null ? await this.lookup.create(group, use) : await this.lookup.ofMember(group, request.memberId);
    this.lookup.checkGuard(coordinator, use, request.memberId);
    return coordinator.join(request, newMemberId(this.deps.random, request.clientId), signal);
  }

  async assignment(group: string, claim: MemberClaim): Promise<Assignment> {
    const coordinator = await this.lookup.ofMember(group, claim.memberId);
    return coordinator.respond(() => {
      const member = coordinator.membership.check(claim);
      coordinator.membership.checkStable(member);
      return coordinator.assignmentOf(member);
    });
  }

  async heartbeat(group: string, claim: MemberClaim): Promise<void> {
    const coordinator = await this.lookup.ofMember(group, claim.memberId);
    return coordinator.respond(() => coordinator.membership.checkStable(coordinator.renewSession(claim)));
  }

  async awaitAssignment(group: string, claim: MemberClaim, held: HeldUnits, signal: AbortSignal): Promise<Assignment> {
    const coordinator = await this.lookup.ofMember(group, claim.memberId);
    const assignment = await coordinator.awaitAssignment(claim, held, signal);
    // The member may have joined again meanwhile, with another token and other streams.
    this.lookup.checkGuard(coordinator, CONSUME, claim.memberId);
    return assignment;
  }

  async leave(group: string, claim: MemberClaim): Promise<void> {
    return (await this.lookup.ofMember(group, claim.memberId)).leave(claim);
  }

  async commit(group: string, commits: readonly UnitCommit[], claim: MemberClaim | null): Promise<void> {
    const { metadata } = this.deps;
    if (commits.some(({ unit }) => findUnit(metadata.view, unit) === null)) await requireCurrentView(metadata);
    const offsets = commits.flatMap(({ unit, position }): StoredOffset[] => {
      const entry = findUnit(metadata.view, unit);
      return entry === null || entry === "removed" ? [] : [[entry.streamId, position, null]];
    });
    const changes = { offsets, deletedOffsets: [] };
    if (claim !== null) return (await this.lookup.ofMember(group, claim.memberId, changes)).commit(commits, claim);
    // A commit that is rejected must not create the group.
    resolveCommits(metadata.view, commits);
    const use = this.lookup.changeOf(offsets.map(([streamId]) => streamId));
    return (await this.lookup.create(group, use, changes)).commit(commits, null);
  }

  async offsets(group: string, names: readonly string[]): Promise<ReadonlyMap<string, CommittedOffset>> {
    const { view } = this.deps.metadata;
    const coordinator = await this.lookup.find(group, CONSUME);
    if (coordinator === null) return new Map();
    const wanted = new Set(names);
    return coordinator.respond(() => {
      const found = new Map<string, CommittedOffset>();
      for (const [streamId, offset] of coordinator.offsets.byStreamId) {
        const entry = liveEntry(view, streamId);
        if (entry === null) continue;
        const unit = unitName(view, entry);
        const name = sourceName(view, entry);
        if (this.lookup.shows(name) && (wanted.size === 0 || wanted.has(unit) || wanted.has(name))) found.set(unit, offset);
      }
      return found;
    });
  }

  async describe(group: string, options: DescribeOptions = {}): Promise<GroupDescription> {
    const { metadata } = this.deps;
    // A client takes a name without units for one that is new to the group, and may then skip the stream's records.
    if (options.stream !== undefined && unitsOf(metadata.view, options.stream, new Map()).length === 0) await refreshView(metadata);
    const coordinator = await this.lookup.require(group, options.stream === undefined ? DESCRIBE : CONSUME);
    return describeGroup(this.deps, coordinator, options, (name) => this.lookup.shows(name));
  }

  totals(group: string): Promise<GroupTotals> {
    return this.summaries.read(group, this.lookup.guard);
  }

  async deleteOffsets(group: string, name: string): Promise<number> {
    const { metadata } = this.deps;
    await refreshView(metadata);
    const coordinator = await this.lookup.find(group, { kind: "change", names: [name] });
    if (coordinator === null) return 0;
    return coordinator.change(() => {
      const refusal = (problem: string): PicoError => new PicoError("conflict", `group ${JSON.stringify(group)} ${problem}`);
      const isSubscribed = summarize(coordinator).members.some(({ subscription }) => subscription.includes(name));
      if (isSubscribed) throw refusal(`still has members that subscribe to ${name}; stop them first`);
      const streamIds = new Set(streamsOf(metadata.view, name).map(({ streamId }) => streamId));
      const isPending = coordinator.pending.offsets().some(([streamId]) => streamIds.has(streamId));
      if (isPending) throw refusal(`has offsets for ${name} in an open transaction; wait until that has ended`);
      const deleted = [...streamIds].filter((streamId) => coordinator.offsets.stored.has(streamId));
      coordinator.forget(new Set([name]), deleted);
      return deleted.length;
    });
  }

  async delete(group: string): Promise<void> {
    await this.deleteIf(group, (coordinator) => {
      this.lookup.checkDelete(coordinator);
      const { memberCount, pending } = coordinator;
      if (pending.size > 0)
        throw new PicoError("conflict", `group ${JSON.stringify(group)} has offsets in an open transaction; wait until that has ended`);
      if (memberCount === 0) return true;
      throw new PicoError("conflict", `group ${JSON.stringify(group)} still has members (${memberCount}); stop them first`);
    });
  }

  /** Returns whether the group was deleted. Throws `unavailable` if it changes after the condition has held. */
  async deleteIf(group: string, condition: (coordinator: Coordinator) => boolean): Promise<boolean> {
    const coordinator = await this.lookup.require(group, CHANGE_ALL);
    const { log } = coordinator;
    const tail = await coordinator.respond(() => (condition(coordinator) ? log.tail : null));
    if (tail === null) return false;
    await this.deps.streams.delete(log.name, ({ streamId, nextOffset }) => {
      if (streamId !== log.streamId || nextOffset !== tail)
        throw unavailable(`group ${JSON.stringify(group)} changed while it was being deleted`);
    });
    return true;
  }

  overviews(groups: readonly string[]): Promise<GroupOverview[]> {
    return this.directory.overviews(groups);
  }

  byUse(filter?: GroupFilter): Promise<GroupsByUse> {
    return this.directory.byUse(filter);
  }

  async list(filter: GroupFilter, after: string | null, limit: number): Promise<GroupPage> {
    await refreshView(this.deps.metadata);
    return this.directory.list(filter, after, limit);
  }
}
