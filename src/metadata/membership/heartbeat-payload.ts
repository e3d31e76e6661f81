/**
 * What a heartbeat tells beside its counter, for operators, for those who have streams for the node, for the comparison of states
 * and for whoever recovers the node: the JSON of its `load`. Programs of other versions may tell less or more, so what is missing or odd is null and nothing else.
 */
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import type { SqlStore } from "../../sql/sql-store.ts";
import type { StateMark } from "./divergence-check.ts";

export interface NodeLoad {
  /** Its start is over, and it was not told to stop. */
  readonly isServing: boolean;
  /** Streams may go there: it serves, its WAL takes writes, and its uploads do not keep failing. */
  readonly takesStreams: boolean;
  /** Streams in use on the node. */
  readonly openStreams: number;
  /** WAL entries that are not uploaded: what a recovery would have to read. */
  readonly backlogBytes: number;
  /** Every segment of its WAL up to this one is durable; 0: none yet. */
  readonly durableNumber: number;
}

export interface ToldLoad {
  readonly isServing: boolean | null;
  readonly takesStreams: boolean | null;
  readonly openStreams: number | null;
  readonly backlogBytes: number | null;
  readonly durableNumber: number | null;
  readonly state: StateMark | null;
}

export function encodeLoad(
  { isServing, takesStreams, openStreams, backlogBytes, durableNumber }: NodeLoad,
  state: StateMark | null,
): string {
  return JSON.stringify({
    isServing,
    takesStreams,
    openStreams,
    backlogBytes,
    durableNumber,
    ...(state === null ? {} : { stateIndex: state.index, stateHash: state.hash }),
  });
}

/** Never throws. */
export function decodeLoad(text: string): ToldLoad {
  const told = parseObject(text);
  const index = toCount(told.stateIndex);
  const { stateHash: hash } = told;
  return {
    isServing: toFlag(told.isServing),
    takesStreams: toFlag(told.takesStreams),
    openStreams: toCount(told.openStreams),
    backlogBytes: toCount(told.backlogBytes),
    durableNumber: toCount(told.durableNumber),
    state: index === null || typeof hash !== "string" ? null : { index, hash },
  };
}

/**
 * The last segment of the registration's WAL that was durable when it sent its last heartbeat; 0 where that is not known. A
 * store that ends below was set back. Rejects as the database does.
 */
export async function lastToldNumber(sql: Pick<SqlStore, "readHeartbeats">, name: RegistrationName): Promise<number> {
  const beats = await sql.readHeartbeats();
  const last = beats.find(({ registration }) => sameRegistration(registration, name));
  return last === undefined ? 0 : (decodeLoad(last.load).durableNumber ?? 0);
}

function parseObject(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : {};
  } catch {
    return {};
  }
}

function toFlag(value: unknown): boolean | null {
  return typeof value === "boolean" ? value : null;
}

function toCount(value: unknown): number | null {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : null;
}
