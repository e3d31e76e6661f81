/** What a token may do, in the form that the API accepts and returns. */
import type { Matcher, TextMatcher } from "./matcher.ts";
import type { TokenLimits } from "./token-limits.ts";

/** The operations that each flag of `Scope.groups` stands for. */
export const OPERATION_GROUPS = {
  stream: { read: ["read", "head", "list"], write: ["create", "append", "trim", "close", "delete"] },
  tokens: { read: ["list_tokens"], write: ["issue_token", "revoke_token"] },
  admin: { read: ["cluster_read", "node_read", "stream_inspect"], write: ["transfer_stream", "update_node_slots"] },
} as const;

export type OperationGroup = keyof typeof OPERATION_GROUPS;
/**
 * `view` is the part of `read` that changes nothing: records, tables and descriptions. `read` includes it, and can also receive, settle
 * and commit.
 */
export type Permission = "view" | (typeof OPERATION_GROUPS)[OperationGroup]["read" | "write"][number];

export const PERMISSIONS: readonly Permission[] = [
  ...Object.values(OPERATION_GROUPS).flatMap(({ read, write }) => [...read, ...write]),
  "view",
];
export const STREAM_PERMISSIONS = [...OPERATION_GROUPS.stream.read, ...OPERATION_GROUPS.stream.write, "view"] as const;
export type StreamPermission = (typeof STREAM_PERMISSIONS)[number];

/** With `ops`, these streams allow those operations instead of the scope's. */
export type StreamMatcher = Matcher & { readonly ops?: readonly StreamPermission[] };

/** The listeners at which a token is valid. */
export const AUDIENCES = ["pico", "durable_streams", "admin", "kafka"] as const;
export type Audience = (typeof AUDIENCES)[number];

export interface GroupFlags {
  readonly read: boolean;
  readonly write: boolean;
}

export interface LimitedIssuer {
  readonly id: string;
  readonly limits: TokenLimits;
}

export interface Scope {
  readonly streams: readonly StreamMatcher[];
  /**
   * The groups and subscriptions that it may consume in or change, and the queues that it may use besides those whose names it covers.
   * Absent if those are all the consumers of its streams.
   */
  readonly consumerGroups?: readonly Matcher[];
  /** Matches the ids of other tokens. */
  readonly tokens: readonly TextMatcher[];
  readonly groups: Readonly<Record<OperationGroup, GroupFlags>>;
  readonly ops: readonly Permission[];
  readonly audiences: readonly Audience[];
  /** Stream names are relative to the only prefix in `streams`. */
  readonly autoPrefixStreams: boolean;
  readonly expiresAtMs: number | null;
  /** Absent if there are none. */
  readonly limits?: TokenLimits;
  /** The tokens that this one counts against, nearest first. The server adds them, so that revoking an issuer lifts no limit. */
  readonly limitedIssuers?: readonly LimitedIssuer[];
  /** Set if a prefix such as `/users/1` was stored when it still covered `/users/12`. `pico doctor` reports what such a token has lost. */
  readonly hasNarrowedPrefixes?: true;
}

/** A scope as a client sends it. Whatever is missing is denied. */
export type ScopeInput = Partial<Omit<Scope, "groups" | "limitedIssuers" | "hasNarrowedPrefixes">> & {
  readonly groups?: Partial<Record<OperationGroup, Partial<GroupFlags>>>;
};

const ALL: GroupFlags = { read: true, write: true };

export const ROOT_SCOPE: Scope = {
  streams: [{ prefix: "" }],
  tokens: [{ prefix: "" }],
  groups: { stream: ALL, tokens: ALL, admin: ALL },
  ops: [],
  audiences: AUDIENCES,
  autoPrefixStreams: false,
  expiresAtMs: null,
};

export function hasExpired({ expiresAtMs }: Pick<Scope, "expiresAtMs">, nowMs: number): boolean {
  return expiresAtMs !== null && nowMs >= expiresAtMs;
}
