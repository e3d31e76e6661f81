/** Decides whether a client that reads the output of a job as a stream gets the workers' errors (`streams/output-errors.ts`). */
import { isJobOutputName } from "../../../../domain/job-output-name.ts";
import { ignorePicoError } from "../../../../lib/errors.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { OwnerCall } from "../../../cluster/owner-calls.ts";
import { outputDirectory } from "../../definitions/output-streams.ts";
import type { QueueAccess } from "../../definitions/queue-access.ts";
import { type QueueInfo, queueOfStream } from "../../definitions/queue-service.ts";
import { findOutputOfQueue } from "./output-expiry.ts";

/** If the queue has been deleted or cannot be asked, its setting has the default. */
export async function hidesErrorsFrom(access: QueueAccess, name: string, view: View, info: OwnerCall<[], QueueInfo>): Promise<boolean> {
  if (!isJobOutputName(name)) return false;
  const source = name.slice(0, name.lastIndexOf(outputDirectory("")));
  const queueId = findOutputOfQueue(view, name)?.queueId;
  const queue = queueId === undefined ? null : view.streamById(queueId);
  if (access.maySeeErrors(queue === null ? source : queueOfStream(queue.name), source)) return false;
  const done = queue === null ? null : await info(queue.streamId, []).catch(ignorePicoError);
  return done?.result.settings.hideErrors !== false;
}
