/** Reads the retention headers of a PUT, and reports a stream's retention in a response. Used by both protocols. */
import { PicoError } from "../../../lib/errors.ts";
import { type Retention, retentionOf } from "../../../metadata/commands/retention.ts";
import { RETENTION_LIMIT_DESCRIPTION } from "../../../wire/field-schemas.ts";
import { parseStrictU64 } from "../../../wire/integers.ts";
import { invalidField, titleCase } from "../../../wire/schema-check.ts";
import type { HeaderRecord, ResponseHeaders } from "../server/exchange.ts";

export interface RetentionHeaderNames {
  readonly retentionMs: string;
  readonly retentionBytes: string;
}

/** Returns undefined if the request sets no limit. Throws `bad_request` for an invalid value or a similar, unknown header. */
export function readRetentionHeaders(headers: HeaderRecord, names: RetentionHeaderNames): Retention | undefined {
  const { retentionMs, retentionBytes } = names;
  const prefix = retentionMs.slice(0, retentionMs.lastIndexOf("-"));
  for (const name in headers) {
    if (!name.startsWith(prefix) || name === retentionMs || name === retentionBytes || headers[name] === "") continue;
    const remedy = `use ${titleCase(retentionMs)} or ${titleCase(retentionBytes)}`;
    throw new PicoError("bad_request", `unknown header ${titleCase(name)}; ${remedy}`, { what: name });
  }
  return retentionOf(readLimit(headers, retentionMs), readLimit(headers, retentionBytes));
}

function readLimit(headers: HeaderRecord, name: string): number | null {
  const text = headers[name];
  if (text === undefined || text === "") return null;
  const limit = parseStrictU64(text);
  if (limit === null || limit > Number.MAX_SAFE_INTEGER) throw invalidField("header", name, RETENTION_LIMIT_DESCRIPTION, text);
  return Number(limit);
}

export function addRetentionHeaders(head: ResponseHeaders, retention: Retention | undefined, names: RetentionHeaderNames): void {
  if (retention === undefined) return;
  if (retention.ms !== null) head[titleCase(names.retentionMs)] = String(retention.ms);
  if (retention.bytes !== null) head[titleCase(names.retentionBytes)] = String(retention.bytes);
}
