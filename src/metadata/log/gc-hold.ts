/** The operator's GC hold (`hold_removal`). Everything that deletes from the store checks it first. */

import type { View } from "../state/view.ts";
import type { Metadata } from "./metadata.ts";

export interface GcHoldSource extends Pick<Metadata, "databaseNowMs" | "isDatabaseClockSteady"> {
  readonly view: Pick<View, "gcHeldUntilMs">;
}

/** A hold expires by the database clock, but never while that clock is unsteady: a jump must not end a hold during a backup. */
export function isGcHeld(metadata: GcHoldSource): boolean {
  const { gcHeldUntilMs } = metadata.view;
  if (gcHeldUntilMs === null) return false;
  return !metadata.isDatabaseClockSteady || metadata.databaseNowMs() < gcHeldUntilMs;
}
