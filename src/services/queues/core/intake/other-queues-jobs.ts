/** Recognizes the records that another queue of the same source runs instead of this one (`definitions/addressee.ts`). */
import type { NewRecord } from "../../../../engine/records/record.ts";
import { ADDRESSEE_HEADER } from "../../../../wire/jobs.ts";
import { formatAddressee, isOfSource } from "../../definitions/addressee.ts";
import { headerText } from "../../definitions/record-headers.ts";
import type { QueueContext } from "../context.ts";

/** That holds even if the queue has been deleted, because it may have run the job. A record that was copied from another stream is an ordinary job. */
export function isForOtherQueue({ queue, state }: QueueContext, record: NewRecord): boolean {
  const addressee = headerText(record, ADDRESSEE_HEADER);
  const { source } = state.config.settings;
  return addressee !== null && isOfSource(addressee, source) && addressee !== formatAddressee({ source, queue });
}
