/**
 * Decides what a token that lacks some streams may do with a group. The names of groups are shared, so only a group's streams tell whose
 * it is. A token owns a group if it covers all of its original streams, or if the group's name belongs to it. The rules for any other are:
 * - It may join a stopped group, whose offsets in other streams may be old.
 * - It may join a running group if it covers all that the members read, or read before one of them added a stream. That lets a member
 *   restart, and keeps a tenant out of a group that reads the streams of all tenants.
 * - It may not join in a way that keeps the group's consumers out: with another protocol, or in the place of a static member.
 * - Except as a member, it may not change an offset in the original streams.
 * - It may describe the group if it covers one of its streams.
 */
import type { Permission } from "../../domain/auth/scope.ts";
import type { Grant } from "../auth/grant.ts";
import { describeOperations } from "../auth/missing-rights.ts";
import type { GroupGuard, GroupUse, GuardedGroup } from "./core/group-service.ts";

/** The caller has checked that the token covers a name which begins with a slash. */
export function ownsGroupName(grant: Grant, group: string): boolean {
  return group.startsWith("/") || grant.wasGivenGroup(group);
}

export class TokenGuard implements GroupGuard {
  /** `permissions` are what the token must allow on a stream. */
  constructor(
    private readonly grant: Grant,
    private readonly permissions: readonly Permission[],
  ) {}

  readonly shows = (name: string): boolean => this.grant.allowsAll(this.permissions, name);

  owns({ name, originalStreams }: GuardedGroup): boolean {
    return originalStreams.every(this.shows) || ownsGroupName(this.grant, name);
  }

  checkUse(group: GuardedGroup, use: GroupUse): void {
    if (this.owns(group)) return;
    const coversMembers = group.subscriptions.some((names) => names.every(this.shows));
    const isStranger = !group.streams.some(this.shows);
    if (isStranger && (use.kind === "describe" || (group.hasMembers && !coversMembers))) {
      throw this.#refusal("does not cover any stream of this group");
    }
    if (use.kind === "describe" || use.kind === "consume") return;
    if (group.hasMembers && !coversMembers) throw this.#refusal("does not cover all streams that the members of this group read");
    if (use.kind === "join") this.#checkJoin(group, use.protocolType);
    else if (!this.#mayChange(group, use.names)) throw this.#refusal("does not cover all streams of this group");
  }

  #checkJoin(group: GuardedGroup, protocolType: string): void {
    this.checkMember(group.replaced);
    // A running group rejects another protocol by itself.
    const changesProtocol = !group.hasMembers && group.protocolType !== null && group.protocolType !== protocolType;
    if (changesProtocol) throw this.#refusal("does not cover all streams of this group, whose consumers have used another protocol");
  }

  checkMember(subscription: readonly string[]): void {
    if (subscription.every(this.shows)) return;
    throw this.grant.refusal(`does not cover all streams of a member of this group; grant ${describeOperations(this.permissions)} on each`);
  }

  checkDelete(streams: readonly string[]): void {
    if (streams.every(this.shows)) return;
    const remedy = `grant ${describeOperations(this.permissions)} on each, or have the offsets in the others deleted`;
    throw this.grant.refusal(`does not cover all streams of this group; ${remedy}`);
  }

  /** A stream that is new to the group is open to the token. One that was added later is open if the token covers all such streams. */
  #mayChange({ streams, originalStreams }: GuardedGroup, names: readonly string[] | null): boolean {
    if (names === null) return false;
    const changed = new Set(names);
    const original = new Set(originalStreams);
    const added = new Set(streams).difference(original);
    return changed.isDisjointFrom(original) && (changed.isDisjointFrom(added) || added.values().every(this.shows));
  }

  #refusal(problem: string): Error {
    const remedy = `grant ${describeOperations(this.permissions)} on them, name the group in its consumerGroups, or use another group`;
    return this.grant.refusal(`${problem}; ${remedy}`);
  }
}
