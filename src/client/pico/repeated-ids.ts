/**
 * Warns if the id or unique name of a job is stored again as a header. The program may have chosen that value on purpose, so it stays. But
 * it may also have copied it, and would then lose jobs unnoticed. That can happen in two ways, and each has its warning:
 * - A send has the header, and no parent is recognised (`queue/core/parent-jobs.ts`).
 * - Different records of a stream or topic have it. An append always stores the headers that it is given.
 */
import { hashKey } from "../../domain/key-hash.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { PICO_HEADERS } from "../../wire/header-names.ts";
import { JOB_HEADERS } from "../../wire/jobs.ts";
import { encodePicoNewRecord } from "../../wire/pico-binary-batch.ts";
import { printWarning } from "../core/environment.ts";

/** Enough for the ids and names of the largest `receive`, twice over. */
const GENERATION_SIZE = 4000;

interface SeenValue {
  /** The hash of the first record appended with this value. It is reset when a job with the value is read, as for another attempt. */
  appendedHash: number | null;
}

const lenientDecoder = /* @__PURE__ */ new TextDecoder();

/** The values seen lately, in two generations. The older one is forgotten when the newer one is full. */
let newer = /* @__PURE__ */ new Map<string, SeenValue>();
let older = /* @__PURE__ */ new Map<string, SeenValue>();
let hasWarnedOfSend = false;
let hasWarnedOfAppend = false;

export function noteIdOrName(header: string, value: string): void {
  if (newer.size >= GENERATION_SIZE) {
    older = newer;
    newer = new Map();
  }
  newer.set(`${header} ${value}`, { appendedHash: null });
}

/** Warns at most once. It also notes the value, because the parent may have been received by another process. */
export function warnIfRepeated(header: string, value: string): void {
  if (hasWarnedOfSend) return;
  const key = `${header} ${value}`;
  hasWarnedOfSend = newer.has(key) || older.has(key);
  noteIdOrName(header, value);
  if (!hasWarnedOfSend) return;
  const option = header === JOB_HEADERS.unique ? "unique" : "id";
  const problem = `a new job has the header ${header} ${JSON.stringify(value)} of another job, so it may be dropped as a duplicate`;
  printWarning(`${problem}; leave that header out if you have copied it, or use the option ${option} if it is intended`);
}

/** Call it for each record of an append. It warns at most once, and not if a job is forwarded as one record, however often. */
export function warnIfRecordsShareId(record: NewRecord): void {
  if (record.headers.length === 0 || newer.size === 0 || hasWarnedOfAppend) return;
  for (const { name, value } of record.headers) {
    if (value === null || (name !== PICO_HEADERS.messageId && name !== JOB_HEADERS.unique)) continue;
    const text = lenientDecoder.decode(value);
    const key = `${name} ${text}`;
    const seen = newer.get(key) ?? older.get(key);
    if (seen === undefined) continue;

    const hash = hashKey(encodePicoNewRecord(record));
    seen.appendedHash ??= hash;
    if (seen.appendedHash === hash) continue;

    hasWarnedOfAppend = true;
    const problem = `different records have the header ${name} ${JSON.stringify(text)} of a job, so a queue that reads them may drop all but one`;
    printWarning(`${problem}; leave that header out, or use the queue's send or outboxStatement, which give each job its own value`);
    return;
  }
}
