/** What is recorded about an act, and the traits by which similar acts are recognized. */
import type { ActName, Caller } from "./acts.ts";

export interface GroupStreams {
  readonly names: readonly string[];
  /** The names of the group's other streams begin with this. Null if `names` has all. */
  readonly othersPrefix: string | null;
}

export interface AuditEntry {
  readonly atMs: number;
  readonly act: ActName;
  readonly name: string;
  /** For an act on a queue, its source at that time. It decides which tokens see the act. */
  readonly queueSource?: string;
  /** For an act on a group, its streams at that time, which decide the same. */
  readonly groupStreams?: GroupStreams;
  readonly detail: string | null;
  /** The records that the stream, topic or queue held before the act. Null for another target, or if they could not be counted. */
  readonly records: number | null;
  /** Present if `records` is an upper bound, because it may include erased, compacted or aborted records. */
  readonly mayHaveGaps?: true;
  /** The jobs that a purge has discarded, or that a redrive or a retry has changed. A source's records also include finished jobs. */
  readonly jobs?: number;
  readonly isTopic: boolean;
  readonly protocol: Caller["protocol"];
  /** The id of the stored token, or of the one that signed the caller's. Null without one. */
  readonly token: string | null;
  /** The subject of a signed token, or a provider's user. */
  readonly subject: string | null;
  /** The login, address or name of a provider's user. Absent if their token has none. */
  readonly user?: string;
  readonly address: string | null;
  /** `unknown` if the request failed after it may have taken effect. */
  readonly outcome: "done" | "unknown";
}

/** Below this many records, all sizes count as alike. Above it, each power of ten is a class of its own. */
const SMALL_RECORDS_MAX = 1000;
/** A random id need not have a digit, but is at least this long. */
const ID_LENGTH_MIN = 16;

/** Returns the traits from the most general to the most specific. Acts are similar if they share all of them. */
export function traitsOf({ act, name, records, isTopic, token, address }: AuditEntry): string[] {
  const size = records === null ? "unknown" : records < SMALL_RECORDS_MAX ? "small" : Math.floor(Math.log10(records));
  const parts = name.split("/").filter((part) => part !== "");
  const pattern = parts.map(withoutId);
  const folder = pattern.length > 1 ? (pattern[0] ?? "") : "";
  return [`${act} ${isTopic ? "topic" : ""} ${size}`, folder, pattern.join("/"), token ?? "", address ?? ""];
}

/**
 * Like `traitsOf`, for who has acted. Tokens that may use the admin listener are kept apart, because an application can have a token for
 * each tenant, and those would leave no room for an operator's.
 */
export function callerTraitsOf({ act, protocol, token, subject, address }: AuditEntry, hasAdminAudience: boolean): string[] {
  return [`${act} ${protocol} ${hasAdminAudience}`, token ?? "", subject ?? "", address ?? ""];
}

/** `chat-42` and `chat-7f3a` both become `chat-*`. A random id becomes `*`, even if it happens to begin like a word. */
function withoutId(part: string): string {
  const isMixedCase = /[A-Z]/.test(part) && /[a-z]/.test(part);
  if (part.length >= ID_LENGTH_MIN && (isMixedCase || /^[\da-f-]+$/.test(part))) return "*";
  if (!/\d/.test(part)) return part;
  const [firstWord = ""] = /^[a-z]+[-_.:]|^[a-z]{3,}(?=\d+$)/.exec(part) ?? [];
  return `${firstWord}*`;
}
