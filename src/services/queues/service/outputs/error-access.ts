/** Decides whether a client that reads the output of a job as a stream gets the workers' errors (`streams/output-errors.ts`). */

import { parseOutputName } from "../../../../domain/job-output-name.ts";
import { assert } from "../../../../lib/assert.ts";
import { ignorePicoError } from "../../../../lib/errors.ts";
import { findOutputOfQueue } from "../../../../metadata/state/job-outputs.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { OwnerCall } from "../../../cluster/owner-calls.ts";
import type { QueueAccess } from "../../definitions/queue-access.ts";
import { type QueueInfo, queueOfStream } from "../../definitions/queue-service.ts";

/** Call it only for an output. If its queue has been deleted or cannot be asked, the setting has the default. */
export async function hidesErrorsFrom(access: QueueAccess, name: string, view: View, info: OwnerCall<[], QueueInfo>): Promise<boolean> {
  const output = parseOutputName(name);
  assert(output !== null, "only the errors of an output are hidden");
  const { source, queueId } = output;
  const queue = findOutputOfQueue(view, name) === null ? null : view.streamById(queueId);
  if (access.maySeeErrors(queue === null ? source : queueOfStream(queue.name), source)) return false;
  const done = queue === null ? null : await info(queue.streamId, []).catch(ignorePicoError);
  return done?.result.settings.hideErrors !== false;
}
