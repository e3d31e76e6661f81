import type { View } from "../../metadata/state/view.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";

/**
 * Returns the fold with which a replay continues from a stream's tail state. A WAL may hold many rounds of splits and merges, each with all
 * of a topic's producers, and only the last round needs them.
 */
export function replayFoldOf(view: View, streamId: number, base: TailState): TailFold {
  const fold = new TailFold(base);
  const isSealed = (view.streamById(streamId)?.segment?.seal ?? null) !== null;
  if (isSealed) fold.forgetPassedOnProducers();
  return fold;
}
