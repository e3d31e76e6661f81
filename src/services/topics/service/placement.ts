/** Chooses the first owners of new segments. Pure. */
import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { homeZones, slotsOf, zonesOf } from "../../ownership/balance/topic-spread.ts";

export interface Candidate {
  readonly name: RegistrationName;
  /** Above 0. */
  readonly slots: number;
  readonly zone?: string | null;
  /** Appends, as a traffic weight. */
  readonly traffic: number;
  readonly streamCount: number;
}

/** Spreads the segments over zones and their nodes in proportion to slots, least loaded first. Returns none if there is no node. */
export function placeSegments(candidates: readonly Candidate[], count: number): RegistrationName[] {
  const slotsInAll = slotsOf(candidates);
  const nodes = zonesOf(candidates)
    .map(([candidate, zone]) => ({
      ...candidate,
      zoneName: candidate.zone,
      zone,
      share: (count * zone.slots) / slotsInAll,
      placedCount: 0,
    }))
    .sort(
      (left, right) =>
        left.traffic / left.slots - right.traffic / right.slots || left.streamCount / left.slots - right.streamCount / right.slots,
    );
  if (nodes.length === 0) return [];
  const homes = homeZones(candidates, count);
  return Array.from({ length: count }, (_, at) => {
    // Every zone gets its share rounded down before any gets it rounded up.
    const short = nodes.filter(({ zoneName, zone, share }) => (homes === null ? zone.count < Math.floor(share) : zoneName === homes[at]));
    const open = short.length > 0 ? short : nodes.filter(({ zone, share }) => zone.count < share);
    const next = open.reduce((best, node) => (node.placedCount / node.slots < best.placedCount / best.slots ? node : best));
    next.placedCount += 1;
    next.zone.count += 1;
    return next.name;
  });
}
