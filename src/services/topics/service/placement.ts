/** Chooses the first owners of new segments. Pure. */
import type { RegistrationName } from "../../../lib/identity/registration.ts";

export interface Candidate {
  readonly name: RegistrationName;
  /** Above 0. */
  readonly slots: number;
  /** Appends, as a traffic weight. */
  readonly traffic: number;
  readonly streamCount: number;
}

/** Spreads the segments over the nodes in proportion to their slots, least loaded first. Returns none if there is no node. */
export function placeSegments(candidates: readonly Candidate[], count: number): RegistrationName[] {
  const nodes = candidates
    .toSorted(
      (left, right) =>
        left.traffic / left.slots - right.traffic / right.slots || left.streamCount / left.slots - right.streamCount / right.slots,
    )
    .map(({ name, slots }) => ({ name, slots, placedCount: 0 }));
  if (nodes.length === 0) return [];
  return Array.from({ length: count }, () => {
    const next = nodes.reduce((best, node) => (node.placedCount / node.slots < best.placedCount / best.slots ? node : best));
    next.placedCount += 1;
    return next.name;
  });
}
