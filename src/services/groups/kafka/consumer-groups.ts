/** Implements `ConsumerGroupService` with the incremental members of a group's `Membership`. */
import { PicoError } from "../../../lib/errors.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { CONSUME, DESCRIBE, type GroupLookup } from "../coordinator/lookup.ts";
import type { ConsumerGroup, ConsumerGroupService, ConsumerHeartbeat, ConsumerState, GroupUse, OnApplied } from "../core/group-service.ts";
import { AWAY_EPOCH, advance, awaitConfirmation, checkEpoch, identify, JOIN_EPOCH } from "../membership/member-epochs.ts";
import { explicitNames, type Member, type Profile } from "../membership/membership.ts";
import { matchesKeyOf, subscriptionOf } from "../membership/shared-matches.ts";
import { fitMatches } from "./pattern-matches.ts";

export class ConsumerGroups implements ConsumerGroupService {
  constructor(
    private readonly deps: { readonly metadata: { readonly view: View } },
    private readonly lookup: GroupLookup,
  ) {}

  async heartbeat(group: string, request: ConsumerHeartbeat, onApplied?: OnApplied): Promise<ConsumerState> {
    const { memberId, epoch, holding } = request;
    const isJoin = epoch === JOIN_EPOCH;
    const known = isJoin ? null : await this.lookup.ofMember(group, memberId);
    const pattern = request.pattern ?? known?.membership.members.get(memberId)?.stored.kafka?.pattern ?? "";
    const matches = pattern === "" || epoch < 0 ? [] : await request.match(pattern);
    const use: GroupUse = isJoin ? { kind: "join", protocolType: "consumer", instanceId: request.instanceId } : CONSUME;
    const coordinator = known ?? (await this.lookup.create(group, use));
    if (isJoin && coordinator.hasMembersBesides("consumer")) await coordinator.prepareMixedJoin("consumer", request.instanceId);
    this.lookup.checkGuard(coordinator, use, memberId);
    return coordinator.respond((nowMs) => {
      if (epoch < 0) return leave(coordinator, request, nowMs);
      const { membership } = coordinator;
      const before = membership.members.get(memberId)?.stored;
      // A repeated join may be a late copy of the first, so it must not free the units that the member is reading.
      const isNew = isJoin && (before?.kafka === undefined || before.revision === AWAY_EPOCH || before.revoked.length > 0);
      const profile = profileOf(this.deps.metadata.view, coordinator, { ...request, pattern }, matches, isNew);
      const member = (isNew ? join : renew)(coordinator, request, profile, nowMs);
      const exists = (streamId: number): boolean => liveEntry(this.deps.metadata.view, streamId) !== null;
      if ((isNew || epoch === member.stored.revision) && advance(membership, member, holding, exists, nowMs)) coordinator.reconcile();
      return { epoch: member.stored.revision, assigned: member.stored.assigned, isSettled: membership.isSettled(member) };
    }, onApplied);
  }

  async describe(group: string): Promise<ConsumerGroup> {
    const coordinator = await this.lookup.require(group, DESCRIBE);
    return coordinator.respond(() => {
      const { protocol, membership } = coordinator;
      if (protocol !== "consumer") throw new PicoError("not_found", `group ${JSON.stringify(group)} does not use the consumer protocol`);
      const members = Array.from(membership.members.values(), (member) => ({ ...member.stored, target: membership.targetOf(member) }));
      const { state, generation, assignor } = membership;
      return { state, generation, assignor, members, classicMembers: coordinator.classic.current.members };
    });
  }
}

function join(coordinator: Coordinator, request: ConsumerHeartbeat, profile: Profile, nowMs: number): Member {
  const { memberId, instanceId, clientId, sessionTimeoutMs } = request;
  coordinator.checkProtocol("consumer");
  const holder = coordinator.membership.withInstanceId(instanceId)?.stored;
  if (holder !== undefined && holder.memberId !== memberId && holder.revision !== AWAY_EPOCH) {
    throw new PicoError("conflict", `the instance id ${JSON.stringify(instanceId)} is in use until its member leaves or times out`);
  }
  const identity = { memberId: null, instanceId, clientId, sessionTimeoutMs, isIncremental: true };
  return coordinator.admit({ ...identity, ...profile }, memberId, nowMs);
}

function renew(coordinator: Coordinator, request: ConsumerHeartbeat, profile: Profile, nowMs: number): Member {
  const member = identify(coordinator.membership, request);
  if (request.epoch === JOIN_EPOCH) awaitConfirmation(member, member.stored.assigned, nowMs);
  else checkEpoch(member, request.epoch);
  member.lastSeenMs = nowMs;
  if (request.names !== null) coordinator.checkUnitCount(explicitNames(profile));
  if (coordinator.membership.changeProfile(member, profile)) coordinator.refreshUnits();
  return member;
}

function leave(coordinator: Coordinator, request: ConsumerHeartbeat, nowMs: number): ConsumerState {
  const { membership } = coordinator;
  const member = identify(membership, request);
  member.lastSeenMs = nowMs;
  if (request.epoch === AWAY_EPOCH && member.stored.instanceId !== null) membership.update(member, { revision: AWAY_EPOCH, revoked: [] });
  else membership.leave(member, nowMs);
  coordinator.refreshUnits();
  return { epoch: request.epoch, assigned: [], isSettled: true };
}

function profileOf(view: View, coordinator: Coordinator, request: ConsumerHeartbeat, matches: readonly string[], isNew: boolean): Profile {
  const { membership } = coordinator;
  const replaced = (membership.members.get(request.memberId) ?? membership.withInstanceId(request.instanceId))?.stored;
  const before = isNew ? undefined : replaced;
  const names = request.names ?? (request.epoch === JOIN_EPOCH ? null : before?.kafka?.names) ?? [];
  const assignor = request.assignor ?? before?.kafka?.assignor ?? null;
  const pattern = request.pattern ?? "";

  const key = pattern === "" ? undefined : matchesKeyOf(pattern, request.scope);
  const fitting = fitMatches(view, coordinator, { before: replaced, names, key, matches });
  if (fitting.length < matches.length) request.onMatchesLeftOut?.(matches.length - fitting.length);
  // The group tells by identity whether shared matches have changed.
  const known = key === undefined ? undefined : membership.matches.get(key);
  const kept = known !== undefined && Bun.deepEquals(known, fitting) ? known : fitting;
  return {
    subscription: subscriptionOf(names, kept),
    sharedMatches: key === undefined ? undefined : { key, names: kept },
    zone: request.zone ?? before?.zone,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs ?? before?.rebalanceTimeoutMs ?? request.sessionTimeoutMs,
    kafka: { clientHost: request.clientHost, names, pattern, assignor },
  };
}
