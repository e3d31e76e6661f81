/** Finds or creates the coordinator for a request, and applies the request's guard to its group. */
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { type Random, randomHex } from "../../../lib/random.ts";
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { CoordinatorHost } from "../../coordination/coordinator-host.ts";
import type { StreamService } from "../../streams/stream-service.ts";
import { STATE_STREAM } from "../../streams/stream-service.ts";
import { unknownMember } from "../classic/admission.ts";
import type { Leaver } from "../classic/protocol.ts";
import {
  type GroupGuard,
  type GroupUse,
  type GuardedGroup,
  groupOfStream,
  groupStreamName,
  type OffsetChanges,
} from "../core/group-service.ts";
import type { Coordinator } from "./coordinator.ts";

export interface LookupDeps {
  readonly metadata: Pick<Metadata, "view">;
  readonly streams: Pick<StreamService, "create">;
}

export const DESCRIBE: GroupUse = { kind: "describe" };
export const CONSUME: GroupUse = { kind: "consume" };
export const CHANGE_ALL: GroupUse = { kind: "change", names: null };

export class GroupLookup {
  constructor(
    private readonly deps: LookupDeps,
    private readonly host: CoordinatorHost<Coordinator>,
    readonly guard: GroupGuard | null = null,
    private readonly clientGone?: AbortSignal,
  ) {}

  guardedBy(guard: GroupGuard): GroupLookup {
    return new GroupLookup(this.deps, this.host, guard, this.clientGone);
  }

  forClient(clientGone: AbortSignal | undefined): GroupLookup {
    return new GroupLookup(this.deps, this.host, this.guard, clientGone);
  }

  /**
   * Checks the request as a member's if the group has the member that it names. A join calls this again, without an await before it takes
   * effect: two tokens may have created the group together.
   */
  checkGuard(coordinator: Coordinator, use: GroupUse, memberId: string | null = null): void {
    const { guard } = this;
    if (guard === null) return;
    const subscription = memberId === null ? null : coordinator.subscriptionOf({ memberId, instanceId: null });
    if (subscription === null) guard.checkUse(toGuardedGroup(coordinator, use), use);
    else guard.checkMember(subscription);
  }

  /** The use of a request that changes the offsets in these streams without being a member's. */
  changeOf(streamIds: readonly number[]): GroupUse {
    return { kind: "change", names: this.#namesOf(streamIds) };
  }

  /** The use of a request for the offsets in these streams, or in all if null. Kafka also lets a writer ask, which is no consumer. */
  readOf(streamIds: readonly number[] | null): GroupUse {
    if (this.guard === null || streamIds === null) return DESCRIBE;
    return this.#namesOf(streamIds).every((name) => this.shows(name)) ? CONSUME : DESCRIBE;
  }

  #namesOf(streamIds: readonly number[]): string[] {
    const { view } = this.deps.metadata;
    return streamIds.flatMap((streamId) => liveEntry(view, streamId) ?? []).map((entry) => sourceName(view, entry));
  }

  /** Checks a request to remove a member, which may name it by its instance id alone. */
  checkLeaver(coordinator: Coordinator, leaver: Leaver): void {
    this.guard?.checkMember(coordinator.subscriptionOf(leaver) ?? []);
  }

  checkDelete(coordinator: Coordinator): void {
    this.guard?.checkDelete(coordinator.streamNames());
  }

  shows(name: string): boolean {
    return this.guard?.shows(name) ?? true;
  }

  /** The coordinators in this node's memory. */
  loaded(): Coordinator[] {
    return [...this.host.running.values()];
  }

  /** Applies no guard. */
  ifLoaded(streamId: number): Coordinator | null {
    return this.host.running.get(streamId) ?? null;
  }

  /**
   * A commit passes its `changes`. A consumer may send its last commit and close the connection at once, so one that moves no offset back
   * is carried out even if its client leaves during the load.
   */
  async find(group: string, use: GroupUse, changes?: OffsetChanges, memberId: string | null = null): Promise<Coordinator | null> {
    const isHarmless = changes && (({ offsets }: Coordinator) => offsets.isOnlyForward(changes));
    const coordinator = await this.host.find(groupStreamName(group), this.clientGone, isHarmless);
    if (coordinator !== null) this.checkGuard(coordinator, use, memberId);
    return coordinator;
  }

  async require(group: string, use: GroupUse): Promise<Coordinator> {
    const coordinator = await this.find(group, use);
    if (coordinator === null) throw new PicoError("not_found", `there is no group ${JSON.stringify(group)}`);
    return coordinator;
  }

  async ofMember(group: string, memberId: string, changes?: OffsetChanges): Promise<Coordinator> {
    const coordinator = await this.find(group, CONSUME, changes, memberId);
    if (coordinator === null) throw unknownMember(memberId);
    return coordinator;
  }

  /** For a request that is not a member's, and that may add streams to the group. Creates the group if needed. */
  async create(group: string, use: GroupUse, changes?: OffsetChanges): Promise<Coordinator> {
    const coordinator = await this.#findOrCreate(group, use, changes);
    if (this.guard?.owns(toGuardedGroup(coordinator, use)) === false) await coordinator.respond(() => coordinator.keepOriginalStreams());
    return coordinator;
  }

  async #findOrCreate(group: string, use: GroupUse, changes?: OffsetChanges): Promise<Coordinator> {
    const { streams } = this.deps;
    const known = await this.find(group, use, changes);
    if (known !== null) return known;
    await streams.create({ ...STATE_STREAM, records: [], name: groupStreamName(group) });
    // The request has had its first effect, so it goes on even if its client leaves now.
    const created = await this.forClient(undefined).find(group, use);
    if (created === null) throw unavailable(`group ${JSON.stringify(group)} was deleted while it was being created`);
    return created;
  }
}

export function toGuardedGroup(coordinator: Coordinator, use: GroupUse): GuardedGroup {
  const streams = coordinator.streamNames();
  const instanceId = use.kind === "join" ? use.instanceId : null;
  return {
    name: groupOfStream(coordinator.log.name),
    streams,
    originalStreams: coordinator.originalStreams(streams),
    subscriptions: coordinator.history.subscriptions(),
    hasMembers: coordinator.memberCount > 0,
    protocolType: coordinator.protocolType,
    replaced: instanceId === null ? [] : (coordinator.subscriptionOf({ memberId: "", instanceId }) ?? []),
  };
}

/** The client id and a version 4 UUID. */
export function newMemberId(random: Random, clientId: string): string {
  return `${clientId}-${randomHex(random, 16).replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-")}`;
}
