/** The part of a message move task that keeps copies out of a stream which others read, because they would count the message twice. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { supports } from "../../../metadata/commands/features.ts";
import type { LeasedJob } from "../../../services/queues/definitions/queue-service.ts";
import { fromDeadLetter, originOf } from "../../../services/queues/definitions/record-headers.ts";
import { formatRef, refPrefixOf } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import type { Call } from "../call.ts";
import { headerText } from "../message-record.ts";
import { rideOutOutage } from "../outage.ts";

const CONCURRENT_LOOKUPS_MAX = 16;

/**
 * If others read the destination's source, this runs the messages that have died in that queue again, as a retry does. It returns
 * the messages that still need a copy. `destination` is a stored name.
 */
export async function redriveInPlace(call: Call, destination: string, messages: readonly LeasedJob[]): Promise<readonly LeasedJob[]> {
  const { context, detachedQueues } = call;
  const returning = messages.filter(({ record }) => headerText(record, DEAD_LETTER_HEADERS.queue) === destination);
  if (returning.length === 0 || !supports(context.metadata.view, "sharedSources")) return messages;
  // This call checks that the token may send to the destination, which is all that a move needs.
  if (!(await rideOutOutage(context, () => detachedQueues.isSourceShared(destination)))) return messages;

  const jobs = context.queues.jobs(destination);
  const refOf = ({ record }: LeasedJob): string => formatRef(refPrefixOf(destination), originOf(fromDeadLetter(record)));
  const stateOf = async (message: LeasedJob): Promise<string> => {
    try {
      return (await rideOutOutage(context, () => jobs.find(refOf(message)))).state;
    } catch (error) {
      if (!isPicoError(error, "not_found")) throw error;
      return "done";
    }
  };
  const states = await mapConcurrently(returning, CONCURRENT_LOOKUPS_MAX, stateOf);
  // One at a time, which keeps the order of a message group.
  for (const message of returning.filter((_, at) => states[at] === "dead")) {
    await rideOutOutage(context, () => jobs.change(refOf(message), "retry"));
  }
  // A letter that the queue no longer lists, as after a change of its redrive policy, can only come back as a new message.
  const known = new Set(returning.filter((_, at) => states[at] !== "done"));
  return messages.filter((message) => !known.has(message));
}
