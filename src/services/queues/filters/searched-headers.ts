/** The headers in which a filter looks for text. Generated ones hold times and offsets, in which an order's number occurs by accident. */
import type { NewRecord, RecordHeader } from "../../../engine/records/record.ts";
import { isUserHeader } from "../../../wire/header-inheritance.ts";
import { FIRST_UNIQUE_HEADER, JOB_HEADERS, MOVE_HEADERS, SQS_ID_HEADER } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS, MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";

/** These hold the job's id or its unique name. */
const NAME_HEADERS: ReadonlySet<string> = new Set([
  MESSAGE_HEADERS.messageId,
  DEAD_LETTER_HEADERS.messageId,
  MOVE_HEADERS.firstMessageId,
  JOB_HEADERS.unique,
  FIRST_UNIQUE_HEADER,
]);
/** What was generated of the id of a moved job, a schedule's job or a child. */
const GENERATED_START = /^(?:moved-\d+-\d+-\d+$|tick-\d+-\d+-|[0-9a-z]{1,7}-\d+-\d+-\d{13} (?:[0-9a-f]{12} )?)/;
/** The frames of a stack, with their line numbers, and the references of jobs. */
const GENERATED_IN_ERROR = /\n(?:[ \t]+at .*|[^@\s]*@.*:\d+$)|\b[0-9a-z]{1,7}-\d+-\d+-\d{13}\b/gm;

/** The job's last error is searched like a header without a name. An SQS `MessageId` is random, so only a `text` that is all of it finds it. */
export function searchedHeadersOf({ headers }: NewRecord, error: string | null = null, text = ""): RecordHeader[] {
  const chosen = headers.flatMap(({ name, value }) => {
    if (isUserHeader(name)) return [{ name, value }];
    if (value === null) return [];
    if (name === SQS_ID_HEADER && Buffer.from(value).toString() === text) return [{ name: "", value }];
    if (!NAME_HEADERS.has(name)) return [];
    const [generated = ""] = GENERATED_START.exec(Buffer.from(value).toString()) ?? [];
    return [{ name: "", value: value.subarray(generated.length) }];
  });
  return error === null ? chosen : [...chosen, { name: "", value: Buffer.from(error.replace(GENERATED_IN_ERROR, "")) }];
}
