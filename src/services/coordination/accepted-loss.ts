/**
 * Tells the readers on all nodes that a node has started with `--accept-missing`. Its streams may have lost their last records, and then
 * assign those offsets again, so a stored position may be beyond records that its reader has never seen.
 *
 * The notice is an empty hidden stream, which every node finds in its view. Its creation ends all running coordinators, and each runs
 * the restore check when it is loaded again.
 */
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import type { View } from "../../metadata/state/view.ts";
import { STATE_STREAM, type StreamService } from "../streams/stream-service.ts";

const NOTICE_PREFIX = "loss ";

export function isLossNotice(streamName: string): boolean {
  return streamName.startsWith(NOTICE_PREFIX);
}

/** It is safe to repeat. */
export async function announceLoss(streams: Pick<StreamService, "create">, self: RegistrationName): Promise<void> {
  await streams.create({ ...STATE_STREAM, name: NOTICE_PREFIX + formatRegistration(self), records: [] });
}

export function isLossAcceptedSince(view: View, sinceMs: number): boolean {
  return view.listStreams(NOTICE_PREFIX, null, Number.POSITIVE_INFINITY).some(({ createdAtMs }) => createdAtMs >= sinceMs);
}
