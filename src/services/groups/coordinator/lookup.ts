/** Finds or creates the coordinator for a request, and applies the request's guard to its group. */
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { type Random, randomHex } from "../../../lib/random.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { CoordinatorHost } from "../../coordination/coordinator-host.ts";
import type { StreamService } from "../../streams/stream-service.ts";
import { STATE_STREAM } from "../../streams/stream-service.ts";
import { unknownMember } from "../classic/admission.ts";
import type { Leaver } from "../classic/protocol.ts";
import { type GroupGuard, groupOfStream, groupStreamName, type OffsetChanges } from "../core/group-service.ts";
import { namesOfMembers } from "../membership/protocol-change.ts";
import type { Coordinator } from "./coordinator.ts";

export interface LookupDeps {
  readonly metadata: Pick<Metadata, "view">;
  readonly streams: Pick<StreamService, "create">;
}

export class GroupLookup {
  constructor(
    private readonly deps: LookupDeps,
    private readonly host: CoordinatorHost<Coordinator>,
    private readonly guard: GroupGuard | null = null,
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
  checkGuard(coordinator: Coordinator, memberId: string | null = null): void {
    const { guard } = this;
    if (guard === null) return;
    const subscription = memberId === null ? null : coordinator.subscriptionOf({ memberId, instanceId: null });
    if (subscription === null) guard.checkUse(groupOfStream(coordinator.log.name), coordinator.streamNames(), namesOfMembers(coordinator));
    else guard.checkMember(subscription);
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
  async find(group: string, changes?: OffsetChanges, memberId: string | null = null): Promise<Coordinator | null> {
    const isHarmless = changes && (({ offsets }: Coordinator) => offsets.isOnlyForward(changes));
    const coordinator = await this.host.find(groupStreamName(group), this.clientGone, isHarmless);
    if (coordinator !== null) this.checkGuard(coordinator, memberId);
    return coordinator;
  }

  async require(group: string): Promise<Coordinator> {
    const coordinator = await this.find(group);
    if (coordinator === null) throw new PicoError("not_found", `there is no group ${JSON.stringify(group)}`);
    return coordinator;
  }

  async ofMember(group: string, memberId: string, changes?: OffsetChanges): Promise<Coordinator> {
    const coordinator = await this.find(group, changes, memberId);
    if (coordinator === null) throw unknownMember(memberId);
    return coordinator;
  }

  async create(group: string, changes?: OffsetChanges): Promise<Coordinator> {
    const { streams } = this.deps;
    const known = await this.find(group, changes);
    if (known !== null) return known;
    await streams.create({ ...STATE_STREAM, records: [], name: groupStreamName(group) });
    // The request has had its first effect, so it goes on even if its client leaves now.
    const created = await this.forClient(undefined).find(group);
    if (created === null) throw unavailable(`group ${JSON.stringify(group)} was deleted while it was being created`);
    return created;
  }
}

/** The client id and a version 4 UUID. */
export function newMemberId(random: Random, clientId: string): string {
  return `${clientId}-${randomHex(random, 16).replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-")}`;
}
