/** The paging that the lists of groups and of subscriptions share: `limit` and `cursor` in the query, `items` and `next` in the body. */
import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX } from "../../../lib/limits.ts";
import { toCount } from "../../../wire/integers.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { readU64 } from "../server/header-values.ts";

export function readListPage(query: QueryParameters): { readonly after: string | null; readonly limit: number } {
  const limit = Math.min(toCount(readU64("parameter", "limit", query.get("limit")) ?? 0n) || LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX);
  const cursor = query.get("cursor") || null;
  const after = cursor === null ? null : Buffer.from(cursor, "base64url").toString();
  if (after !== null && encodeCursor(after) !== cursor)
    throw invalidField("parameter", "cursor", "the next field of the previous response", cursor ?? "");
  return { after, limit };
}

export function listDocument(names: readonly string[], hasMore: boolean): object {
  return { items: names, ...(hasMore ? { next: encodeCursor(names.at(-1) ?? "") } : {}) };
}

function encodeCursor(name: string): string {
  return Buffer.from(name).toString("base64url");
}
