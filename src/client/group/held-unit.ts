/** A unit from the time a member is assigned it until the member releases it. */
import type { AssignedUnit } from "./documents.ts";
import type { UnitLocation } from "./unit-name.ts";

export interface HeldUnit extends AssignedUnit, UnitLocation {
  /** The last position that the coordinator has acknowledged, or -1 if the member has committed nothing. */
  committed: number;
}
