/**
 * Lets a search for a leader or coordinator wait for a recovery that is under way. Clients pause for up to a second between such
 * searches, which would be added to the failover. The wait ends as soon as the client sends anything else on the connection.
 */
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { OwnerDownError } from "../../services/ownership/owner-down.ts";
import type { Call, KafkaContext } from "./handler.ts";

/** A client has one such search in flight, so a longer wait would delay its search for other topics too much. */
export const RECOVERY_WAIT_MS_MAX = 2000;

export function isInRecovery({ metadata }: Pick<KafkaContext, "metadata">, entry: StreamEntry): boolean {
  return metadata.view.ownerOf(entry)?.recovering === true;
}

/** Returns at once unless the stream is in recovery. */
export async function awaitRecovery(
  { clock, metadata, holds }: Pick<KafkaContext, "clock" | "metadata" | "holds">,
  call: Pick<Call, "whileQuiet">,
  entry: StreamEntry,
): Promise<void> {
  const ownership = metadata.view.ownerOf(entry);
  if (ownership?.recovering !== true) return;
  const late = new AbortController();
  const timer = clock.schedule(RECOVERY_WAIT_MS_MAX, () => late.abort());
  const hold = holds.begin(AbortSignal.any([call.whileQuiet(), late.signal]));
  await hold.untilServed(new OwnerDownError(`stream ${entry.name} is in recovery`, ownership.owner.name, "lost"));
  timer.cancel();
}
