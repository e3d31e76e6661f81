/**
 * The record of a finished job is always JSON, but it has the job's own body in `body` only if that is JSON too. Without this test, a
 * search would take any other job for a mismatch, and not count it as unread.
 */
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import { runInline } from "../../lib/async/work-queue.ts";
import { compileTextSearch } from "./byte-search.ts";
import { parseConditions } from "./condition-parser.ts";
import { Occurrences } from "./occurrences.ts";
import type { OmissionReason } from "./omissions.ts";
import { compileFilter, type FilterTerms } from "./record-filter.ts";

/** A string cannot contain this, because its quotes are escaped. */
const MEMBER_START = Buffer.from(',"body');
/** The end of an erased job's record. No search can match its body, so it does not count as unread. */
const ERASED_REST = 'Omitted":true,"erased":true}';
const QUOTE = 0x22;
/** How the member goes on. A body with a schema's frame may happen to be valid UTF-8. */
const UNREAD_MEMBERS: readonly { readonly rest: string; readonly reason: OmissionReason }[] = [
  { rest: 'Omitted":', reason: "payload" },
  { rest: 'Base64":', reason: "framed" },
  { rest: 'Text":"\\u0000', reason: "framed" },
  { rest: 'Text":"\\u0001', reason: "framed" },
  { rest: 'Text":', reason: "not_json" },
];
const REST_BYTES_MAX = ERASED_REST.length;
/** Every one of those members starts with one of these. */
const ANY_UNREAD_MEMBER = [...new Set(UNREAD_MEMBERS.map(({ rest }) => `${MEMBER_START}${rest.charAt(0)}`))];

/** These jobs count under the nearest reasons, with explanations of their own. */
export const JOB_BODY_EXPLANATIONS: Partial<Record<OmissionReason, string>> = {
  payload: "the job's body was not kept, as for a payload or a body above 1 MiB; search by id, key or header",
  framed: "the body is binary, and a finished job's is not decoded; search by id, key or header",
};

export interface UnreadBody {
  readonly reason: OmissionReason;
  /** Whether another member may have the text. The body counts as unread even then, because a client drops a match in a timestamp. */
  readonly mayMatchElsewhere: boolean;
}

/** Returns a function that says why a job might match although its body cannot be read, or null to leave its record to the filter. */
export function compileJobBodyTest({ key, text = "", header, where }: FilterTerms): (cursor: RecordCursor) => UnreadBody | null {
  const onOtherMembers = where.filter((term) => parseConditions(term).every(({ steps }) => steps[0] !== "body"));
  const hasConditionOnBody = onOtherMembers.length < where.length;
  if (text === "" && !hasConditionOnBody) return () => null;
  const otherFilter = compileFilter({ key, header, where: onOtherMembers });
  const textSearch = compileTextSearch(text);
  const members = ANY_UNREAD_MEMBER.map((start) => new Occurrences("bodies", Buffer.from(start)));
  return (cursor) => {
    const reason = Occurrences.areAnyIn(members, cursor) ? reasonOf(cursor) : null;
    if (reason === null || (reason === "not_json" && !hasConditionOnBody)) return null;
    const record = cursor.record();
    const lacksText = reason === "not_json" && text !== "" && !runInline(textSearch(record));
    const matchesWithoutBody = !hasConditionOnBody && runInline(textSearch({ key: record.key, headers: record.headers, body: null }));
    if (lacksText || matchesWithoutBody || runInline(otherFilter(record)) !== "match") return null;
    return { reason, mayMatchElsewhere: !hasConditionOnBody };
  };
}

function reasonOf({ batch: { bytes }, bodyStart, bodyLength }: RecordCursor): OmissionReason | null {
  if (bodyLength <= 0) return null;
  const json = Buffer.from(bytes.buffer, bytes.byteOffset + bodyStart, bodyLength);
  const start = json.indexOf(MEMBER_START);
  const restStart = start + MEMBER_START.length;
  if (start < 0 || json[restStart] === QUOTE) return null;
  const text = json.toString("latin1", restStart, restStart + REST_BYTES_MAX);
  if (text === ERASED_REST) return null;
  return UNREAD_MEMBERS.find(({ rest }) => text.startsWith(rest))?.reason ?? null;
}
