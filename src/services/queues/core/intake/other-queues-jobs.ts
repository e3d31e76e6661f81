/** Recognizes the records that another queue of the same source runs instead of this one (`definitions/addressee.ts`). */
import type { NewRecord } from "../../../../engine/records/record.ts";
import { ADDRESSEE_HEADER } from "../../../../wire/jobs.ts";
import { queuesOf } from "../../definitions/directory.ts";
import { queueStreamName } from "../../definitions/queue-service.ts";
import { headerText } from "../../definitions/record-headers.ts";
import type { QueueContext } from "../context.ts";

/** If its queue has been deleted, or the record has been copied from another stream, nothing would run it. It is then an ordinary job. */
export function isForOtherQueue({ view, queue, state }: QueueContext, record: NewRecord): boolean {
  const addressee = headerText(record, ADDRESSEE_HEADER);
  if (addressee === null || addressee === queue) return false;
  return queuesOf(view, state.config.settings.source).some(({ name }) => name === queueStreamName(addressee));
}
