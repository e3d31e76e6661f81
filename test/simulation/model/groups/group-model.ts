/**
 * The model of what a coordinator has promised to one group. It learns only from the members' requests and responses.
 *
 * Invariants:
 * - No record is skipped unless it is trimmed. A record is delivered again only if an earlier delivery was not committed, a commit
 *   arrived late, or the member may have timed out.
 * - A unit is read in order, and a segment is assigned only after its ancestors are finished. So each key's first deliveries are in order.
 * - A member keeps its units until it gives them up or may have timed out, and cannot commit for a unit that has gone to another.
 * - A unit's offset is that of the last acknowledged commit, or of one whose outcome is unknown.
 */

import type { ErrorCode } from "../../../../src/lib/errors.ts";
import type { AssignedUnit, CommittedOffset } from "../../../../src/services/groups/core/group-service.ts";
import type { World } from "../../world/world.ts";
import type { MemberModel, Tenure } from "./member-model.ts";
import { OffsetHistory } from "./offset-history.ts";
import type { UnitCatalog } from "./unit-catalog.ts";

interface UnitModel {
  readonly label: string;
  readonly offsets: OffsetHistory;
  readonly tenures: Tenure[];
  /** The requests whose responses showed that a member held the unit. */
  readonly sightings: { readonly memberId: string; readonly sentMs: number; readonly receivedMs: number }[];
  /** Every record below this offset has been delivered or trimmed. */
  deliveredEnd: number;
}

/** The errors that say that a member has lost its units. */
export const FENCING_ERRORS: ReadonlySet<ErrorCode> = new Set(["unknown_member", "illegal_generation", "fenced", "conflict"]);

export class GroupModel {
  readonly #units = new Map<number, UnitModel>();

  constructor(
    private readonly world: World,
    private readonly catalog: UnitCatalog,
    readonly name: string,
  ) {}

  /** Checks the response to a request that was sent at `sentMs`, and gives the member the units that are new to it. */
  sawAssignment(member: MemberModel, units: readonly AssignedUnit[], sentMs: number): void {
    const { nowMs } = this.world;
    for (const { streamId, unit: name, position, skippedCount } of units) {
      const unit = this.#unit(streamId);
      this.#checkOffset(streamId, position, sentMs, skippedCount);
      if (member.tenures.has(streamId)) continue;
      this.#checkAncestors(streamId);
      if (skippedCount > 0) this.world.trace.count("group offset trimmed");
      if (unit.tenures.some((other) => other.member.claim.memberId !== member.claim.memberId)) this.world.trace.count("group handover");
      const tenure = { member, streamId, unit: name, sinceMs: nowMs, position, committed: position };
      member.tenures.set(streamId, tenure);
      unit.tenures.push(tenure);
      unit.sightings.push({ memberId: member.claim.memberId, sentMs, receivedMs: nowMs });
    }
    this.checkSoleHolder(member);
  }

  /** Call it after the member's lease was renewed. */
  checkSoleHolder(member: MemberModel): void {
    if (!member.hasLease(this.world.nowMs)) return;
    for (const streamId of member.tenures.keys()) {
      const rival = this.#rivalOf(member, streamId);
      this.world.check(
        rival === undefined,
        () => `${this.#unit(streamId).label} is held by ${member.claim.memberId} and by ${rival?.member.claim.memberId}`,
      );
    }
  }

  /** Checks the rejection of a request in which the member claimed only what it holds. */
  sawRejected(member: MemberModel, code: ErrorCode): void {
    if (!FENCING_ERRORS.has(code)) return;
    this.world.check(
      !member.hasLease(this.world.nowMs),
      () => `${member.claim.memberId} of group ${this.name} was rejected with ${code}, but it cannot have timed out`,
    );
    this.world.trace.count("group member fenced");
  }

  /** Records that the member has processed the records in `[from, to)`. */
  sawDelivered(tenure: Tenure, from: number, to: number): void {
    const { world, catalog } = this;
    const unit = this.#unit(tenure.streamId);
    const { label, deliveredEnd } = unit;
    world.check(
      from <= Math.max(deliveredEnd, catalog.trimPoint(tenure.streamId)),
      () => `${label}: the records from ${deliveredEnd} to ${from} were never delivered`,
    );
    if (from < Math.min(to, deliveredEnd)) {
      const last = Math.min(to, deliveredEnd) - 1;
      const isUncommitted = unit.tenures.some(
        (other) => other !== tenure && (other.committed ?? 0) < (other.position ?? 0) && last < (other.position ?? 0),
      );
      world.check(
        isUncommitted || unit.offsets.mayRewindTo(from) || !tenure.member.hasLease(world.nowMs),
        () => `${label}: the record at ${last} was delivered again after a clean handover`,
      );
      world.trace.count("group records delivered again");
    }
    if (to > deliveredEnd) world.trace.count("group records delivered");
    unit.deliveredEnd = Math.max(deliveredEnd, to);
    tenure.position = to;
  }

  /** Call it just before the member commits the tenure's position. Call the result if the outcome becomes known. */
  beginCommit(member: MemberModel, tenure: Tenure, position: number): (outcome: "acknowledged" | "rejected") => void {
    const { world } = this;
    const unit = this.#unit(tenure.streamId);
    const commit = unit.offsets.add(position, world.nowMs);
    return (outcome) => {
      if (outcome === "rejected") return unit.offsets.reject(commit);
      commit.ackedMs = world.nowMs;
      tenure.committed = position;
      // A commit for a removed segment is accepted and ignored.
      if (!this.catalog.isGone(tenure.streamId)) this.#checkFenced(member, tenure, commit.sentMs);
    };
  }

  #checkFenced(member: MemberModel, tenure: Tenure, sentMs: number): void {
    const { memberId } = member.claim;
    const { label, sightings } = this.#unit(tenure.streamId);
    const isHeld = member.tenures.get(tenure.streamId) === tenure;
    const later = sightings.find((other) => other.memberId !== memberId && other.sentMs > tenure.sinceMs && other.receivedMs < sentMs);
    // A member that has given a unit up may have got it back, without knowing it yet.
    const rival = this.#rivalOf(member, tenure.streamId);
    const holderId = rival !== undefined && rival.sinceMs < sentMs ? rival.member.claim.memberId : isHeld ? later?.memberId : undefined;
    this.world.check(holderId === undefined, () => `${memberId} committed for ${label}, which had gone to ${holderId}`);
    sightings.push({ memberId, sentMs, receivedMs: this.world.nowMs });
  }

  /** Checks a list of all offsets, by unit name, that was requested at `sentMs`. */
  sawOffsets(offsets: ReadonlyMap<string, CommittedOffset>, sentMs: number): void {
    for (const [streamId, { tenures }] of this.#units) {
      const name = tenures.at(-1)?.unit ?? "";
      // A plain stream that has grown is listed as its first partition.
      this.#checkOffset(streamId, (offsets.get(name) ?? offsets.get(`${name}?partition=0`))?.position ?? null, sentMs);
    }
  }

  /** Describes a record of the streams and topics that the group has yet to get, or returns null if there is none. */
  undelivered(names: readonly string[]): string | null {
    const { catalog } = this;
    for (const streamId of names.flatMap((name) => catalog.unitsOf(name))) {
      const next = Math.max(this.#units.get(streamId)?.deliveredEnd ?? 0, catalog.trimPoint(streamId));
      if (next < catalog.tail(streamId)) return `the record at ${next} of ${this.#labelOf(streamId)}`;
    }
    return null;
  }

  #checkOffset(streamId: number, position: number | null, sentMs: number, skippedCount = 0): void {
    if (this.catalog.isGone(streamId)) return;
    const { label, offsets } = this.#unit(streamId);
    const possible = offsets.possibleAt(sentMs);
    const matches = (offset: number | null): boolean => {
      if (offset === null || position === null) return offset === position;
      if (offset === position - skippedCount) return true;
      // A segment's count may also include records that the group missed in other segments of its topic.
      const isAtOffsetOrTrim = offset === position || (offset < position && position <= this.catalog.trimPoint(streamId));
      return this.catalog.segment(streamId) !== null && isAtOffsetOrTrim && position - offset < skippedCount;
    };
    this.world.check(
      possible.some(matches),
      () => `${label} has the position ${position} after skipping ${skippedCount}, expected an offset in ${JSON.stringify(possible)}`,
    );
  }

  #checkAncestors(streamId: number): void {
    const { catalog } = this;
    const ancestors = new Set(catalog.segment(streamId)?.parents);
    if (ancestors.size > 0) this.world.trace.count("group gets a child segment");
    for (const { streamId: ancestorId, label, finalOffset, parents } of ancestors) {
      const end = Math.max(this.#units.get(ancestorId)?.offsets.highest ?? 0, catalog.trimPoint(ancestorId));
      this.world.check(
        end >= (finalOffset ?? Number.POSITIVE_INFINITY),
        () => `${this.#labelOf(streamId)} was assigned, but its ancestor ${label} is committed only to ${end} of ${finalOffset}`,
      );
      for (const parent of parents) ancestors.add(parent);
    }
  }

  /** Another member that holds the unit, and cannot have timed out. */
  #rivalOf({ claim }: MemberModel, streamId: number): Tenure | undefined {
    return this.#unit(streamId).tenures.find((tenure) => {
      const { member } = tenure;
      return member.claim.memberId !== claim.memberId && member.tenures.get(streamId) === tenure && member.hasLease(this.world.nowMs);
    });
  }

  #unit(streamId: number): UnitModel {
    const unit = this.#units.get(streamId) ?? {
      label: this.#labelOf(streamId),
      offsets: new OffsetHistory(),
      tenures: [],
      sightings: [],
      deliveredEnd: 0,
    };
    this.#units.set(streamId, unit);
    return unit;
  }

  #labelOf(streamId: number): string {
    return `${this.catalog.segment(streamId)?.label ?? `${this.catalog.streamName(streamId)} (id ${streamId})`} in group ${this.name}`;
  }
}
