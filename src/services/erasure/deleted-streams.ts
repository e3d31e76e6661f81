/** A delete can take several commands, and its records must all be dropped before the search for them begins. */
import { isDeletedScope } from "../../metadata/apply/table-scope.ts";
import { ALL_OFFSETS } from "../../metadata/commands/erasure-commands.ts";
import type { ErasedTarget } from "../../metadata/state/erasure-requests.ts";
import type { View } from "../../metadata/state/view.ts";

/** Whether a deleted stream or topic of the target still retains records that it is about to give up. */
export function awaitsDelete(view: View, { dropped }: ErasedTarget): boolean {
  return dropped.some(({ streamId, endOffset }) => {
    if (endOffset !== ALL_OFFSETS) return false;
    const topic = view.topics.byId(streamId);
    return topic === null ? view.streamById(streamId)?.finalExport !== undefined : isDeletedScope(topic);
  });
}
