/** Implements `ClassicGroupService`: runs each request on its group's coordinator, and does the waiting. */
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import { summarize } from "../catalog/describe.ts";
import { unknownMember } from "../classic/admission.ts";
import type { Reply } from "../classic/membership.ts";
import type { ClassicClaim, ClassicJoin, ClassicSync, JoinResult, Leaver, SyncResult } from "../classic/protocol.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { CHANGE_ALL, CONSUME, DESCRIBE, type GroupLookup, newMemberId } from "../coordinator/lookup.ts";
import type { ClassicGroupService, CommittedOffset, GroupSummary, GroupUse, OffsetChanges, OnApplied } from "../core/group-service.ts";
import { checkCommit, identify } from "../membership/member-epochs.ts";

export interface ClassicGroupsDeps {
  readonly random: Random;
  readonly metadata: { readonly view: View };
}

export class ClassicGroups implements ClassicGroupService {
  constructor(
    private readonly deps: ClassicGroupsDeps,
    private readonly lookup: GroupLookup,
  ) {}

  async join(group: string, request: ClassicJoin, signal: AbortSignal): Promise<JoinResult> {
    const { memberId, profile } = request;
    const use: GroupUse = { kind: "join", protocolType: request.protocolType, instanceId: profile.instanceId };
    const coordinator = await (memberId === null ? this.lookup.create(group, use) : this.lookup.ofMember(group, memberId));
    if (memberId === null && coordinator.hasMembersBesides("classic")) await coordinator.prepareMixedJoin("classic", profile.instanceId);
    const checkGuard = (): void => this.lookup.checkGuard(coordinator, use, memberId);
    checkGuard();
    const newId = newMemberId(this.deps.random, profile.instanceId ?? profile.clientId);
    const start = (nowMs: number, reply: Reply<JoinResult>) => {
      coordinator.checkProtocol("classic", request.protocolType);
      coordinator.classic.join(request, newId, nowMs, reply);
    };
    return coordinator.withoutTimeout({ memberId: memberId ?? newId, instanceId: profile.instanceId }, () =>
      awaitReply(checkGuard, coordinator, signal, start, (reply) => coordinator.classic.abandonJoin(reply)),
    );
  }

  async sync(group: string, request: ClassicSync, signal: AbortSignal): Promise<SyncResult> {
    const coordinator = await this.lookup.ofMember(group, request.memberId);
    const checkGuard = (): void => this.lookup.checkGuard(coordinator, CONSUME, request.memberId);
    return coordinator.withoutTimeout(request, () =>
      awaitReply<SyncResult>(checkGuard, coordinator, signal, (nowMs, reply) => coordinator.classic.sync(request, nowMs, reply)),
    );
  }

  async heartbeat(group: string, claim: ClassicClaim, onApplied?: OnApplied): Promise<void> {
    const coordinator = await this.lookup.ofMember(group, claim.memberId);
    return coordinator.respond((nowMs) => coordinator.classic.heartbeat(claim, nowMs), onApplied);
  }

  async leave(group: string, leavers: readonly Leaver[]): Promise<readonly (PicoError | null)[]> {
    // Only an operator's tool removes several members, or names one by its instance id alone.
    const ownId = leavers.length === 1 ? leavers[0]?.memberId : undefined;
    const coordinator = await (ownId ? this.lookup.find(group, CONSUME, undefined, ownId) : this.lookup.find(group, CHANGE_ALL));
    if (coordinator === null) return leavers.map(({ memberId }) => unknownMember(memberId));
    const leave = (leaver: Leaver, nowMs: number) => {
      try {
        this.lookup.checkLeaver(coordinator, leaver);
        if (coordinator.protocolOf(leaver) === "consumer") coordinator.membership.leave(identify(coordinator.membership, leaver), nowMs);
        else coordinator.classic.leave(leaver, nowMs);
        return null;
      } catch (error) {
        if (isPicoError(error)) return error;
        throw error;
      }
    };
    return coordinator.change((nowMs) => leavers.map((leaver) => leave(leaver, nowMs)));
  }

  async commit(group: string, changes: OffsetChanges, claim: ClassicClaim, onApplied?: OnApplied): Promise<void> {
    const coordinator = await (claim.generation < 0
      ? this.lookup.create(group, this.lookup.changeOf(changes.offsets.map(([streamId]) => streamId)), changes)
      : this.lookup.find(group, CONSUME, changes, claim.memberId));
    if (coordinator === null) throw new PicoError("illegal_generation", `there is no group ${JSON.stringify(group)}; join again`);
    return coordinator.respond((nowMs) => {
      if (claim.generation < 0) coordinator.checkNoMembers("http");
      if (coordinator.protocolOf(claim) === "consumer") checkCommit(coordinator.membership, claim, changes.offsets);
      else coordinator.classic.checkCommit(claim, nowMs);
      coordinator.changeOffsets(changes);
      coordinator.noteKafkaCommit();
    }, onApplied);
  }

  async offsets(group: string, streamIds: readonly number[] | null, onApplied?: OnApplied): Promise<ReadonlyMap<number, CommittedOffset>> {
    const coordinator = await this.lookup.find(group, this.lookup.readOf(streamIds));
    if (coordinator === null) return new Map();
    return coordinator.respond(() => committedOffsets(coordinator, streamIds), onApplied);
  }

  async stableOffsets(
    group: string,
    streamIds: readonly number[] | null,
    onApplied?: OnApplied,
  ): Promise<ReadonlyMap<number, CommittedOffset | null>> {
    const coordinator = await this.lookup.find(group, this.lookup.readOf(streamIds));
    if (coordinator === null) return new Map();
    const wanted = streamIds === null ? null : new Set(streamIds);
    return coordinator.respond(() => {
      const found: Map<number, CommittedOffset | null> = committedOffsets(coordinator, streamIds);
      for (const [streamId] of coordinator.pending.offsets()) if (wanted?.has(streamId) !== false) found.set(streamId, null);
      return found;
    }, onApplied);
  }

  async deleteOffsets(group: string, streamIds: readonly number[]): Promise<ReadonlySet<number>> {
    const { view } = this.deps.metadata;
    const coordinator = await this.lookup.require(group, this.lookup.changeOf(streamIds));
    return coordinator.change(() => {
      const { members, protocolType } = summarize(coordinator);
      if (members.length > 0 && protocolType !== "consumer") throw new PicoError("conflict", "the group has members; stop them first");
      const subscribed = new Set(members.flatMap(({ subscription }) => subscription));
      const isSubscribed = (streamId: number) => {
        const entry = liveEntry(view, streamId);
        return entry !== null && subscribed.has(sourceName(view, entry));
      };
      const kept = new Set(streamIds.filter(isSubscribed));
      const entries = streamIds.flatMap((streamId) => liveEntry(view, streamId) ?? []);
      const names = new Set(entries.map((entry) => sourceName(view, entry)));
      const deleted = streamIds.filter((streamId) => !kept.has(streamId));
      coordinator.forget(names, deleted);
      return kept;
    });
  }

  async summary(group: string, memberId?: string): Promise<GroupSummary | null> {
    const coordinator = await this.lookup.find(group, memberId === undefined ? DESCRIBE : CONSUME, undefined, memberId);
    return coordinator?.respond(() => summarize(coordinator)) ?? null;
  }
}

function committedOffsets({ offsets }: Coordinator, streamIds: readonly number[] | null): Map<number, CommittedOffset> {
  const found = new Map<number, CommittedOffset>();
  for (const streamId of streamIds ?? offsets.stored.keys()) {
    const offset = offsets.stored.get(streamId);
    if (offset !== undefined) found.set(streamId, offsets.resolve(streamId, offset));
  }
  return found;
}

/** Starts a request that the membership may answer later, and holds that answer until the state behind it is durable. */
async function awaitReply<Result>(
  checkGuard: () => void,
  coordinator: Coordinator,
  signal: AbortSignal,
  start: (nowMs: number, reply: Reply<Result>) => void,
  abandon?: (reply: Reply<Result>) => void,
): Promise<Result> {
  const { promise, resolve: reply } = Promise.withResolvers<Result | PicoError | null>();
  // A join or a sync may write the whole group. So it waits for room before it is applied, while it still takes little memory.
  const { log, ended } = coordinator;
  for (let room = log.roomForChange; room === "soon" && !ended.aborted && !signal.aborted; ) {
    await log.nextChanceOfRoom(AbortSignal.any([signal, ended]));
    room = log.roomForChange;
    if (signal.aborted) throw unavailable("the request was interrupted");
    if (room === "none") throw unavailable("the upload backlog is full, and no upload completes", { details: { subcode: "overloaded" } });
    checkGuard();
  }
  await coordinator.change((nowMs) => start(nowMs, reply));
  const interrupt = () => reply(null);
  if (signal.aborted) interrupt();
  signal.addEventListener("abort", interrupt, { once: true });
  const outcome = await promise;
  signal.removeEventListener("abort", interrupt);
  if (outcome === null) {
    await coordinator.change(() => abandon?.(reply));
    throw unavailable("the request was interrupted");
  }
  return coordinator.respond(() => {
    if (outcome instanceof PicoError) throw outcome;
    return outcome;
  });
}
