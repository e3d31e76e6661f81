/** The limits that a token can have. The admin API, signed tokens, the command line and the metrics all read this table. */

/** `wire/setting.ts` explains the fields. */
export const TOKEN_LIMITS = {
  requestsPerSec: {
    type: { kind: "number", min: 1 },
    description: "The most requests per second, on each node",
    flag: { name: "--requests-per-sec" },
  },
  appendBytesPerSec: {
    type: { kind: "size", min: 1 },
    description: "The most bytes appended per second, on each node",
    flag: { name: "--append-bytes-per-sec" },
  },
  readBytesPerSec: {
    type: { kind: "size", min: 1 },
    description: "The most bytes read per second, on each node",
    flag: { name: "--read-bytes-per-sec" },
  },
  connections: {
    type: { kind: "number", min: 1 },
    description: "The most open requests, live reads and Kafka connections, on each node",
    flag: { name: "--connections" },
  },
  payloadBytesMax: { type: { kind: "size", min: 0 }, description: "The most bytes in one payload", flag: { name: "--payload-bytes-max" } },
} as const;

export type LimitName = keyof typeof TOKEN_LIMITS;
export const LIMIT_NAMES = Object.keys(TOKEN_LIMITS) as readonly LimitName[];

/**
 * The limits of a token: `requestsPerSec`, `appendBytesPerSec`, `readBytesPerSec`, `connections` and `payloadBytesMax`. Each applies to
 * each node separately. One that is missing does not apply.
 */
export type TokenLimits = { readonly [Name in LimitName]?: number };

/** Returns `given`, with those of `inherited` that it leaves out, in the order of the table. Returns undefined if there is no limit. */
export function inheritLimits(given: TokenLimits = {}, inherited: TokenLimits = {}): TokenLimits | undefined {
  const entries = LIMIT_NAMES.map((name) => [name, given[name] ?? inherited[name]]).filter(([, value]) => value !== undefined);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** Describes the first limit of `child` that is above that of `parent`. Returns null if there is none. */
export function findHigherLimit(parent: TokenLimits = {}, child: TokenLimits = {}): string | null {
  const name = LIMIT_NAMES.find((each) => (child[each] ?? 0) > (parent[each] ?? Number.POSITIVE_INFINITY));
  return name === undefined ? null : `limits.${name} is ${child[name]}, which is above ${parent[name]}`;
}
