/** Compares two decoded responses. The order of topics, partitions, groups and members does not count. */
import { errorName } from "../../../api/kafka/groups/group-client.ts";

export interface Mismatch {
  /** The names of the fields that lead to the value, such as `topics.partitions.errorCode`. */
  readonly path: string;
  /** The identities of the list entries on the way. */
  readonly entries: readonly string[];
  /** Error codes are given by name. */
  readonly ours: unknown;
  readonly kafka: unknown;
}

type Fields = Readonly<Record<string, unknown>>;

/** The first of these that a list entry has identifies it. */
const IDENTITY_FIELDS = [
  "name",
  "topic",
  "resourceName",
  "partitionIndex",
  "partition",
  "index",
  "groupId",
  "memberId",
  "key",
  "apiKey",
  "transactionalId",
  "producerId",
];
/** Text for people. */
const IGNORED_FIELDS = new Set(["errorMessage", "recordErrors", "documentation"]);

export function compare(ours: unknown, kafka: unknown, path = "", entries: readonly string[] = []): Mismatch[] {
  if (Bun.deepEquals(ours, kafka)) return [];
  if (Array.isArray(ours) && Array.isArray(kafka) && [...ours, ...kafka].every((entry) => identityOf(entry) !== null)) {
    const [left, right] = [byIdentity(ours), byIdentity(kafka)];
    const identities = [...new Set([...left.keys(), ...right.keys()])];
    return identities.flatMap((identity) => compare(left.get(identity), right.get(identity), path, [...entries, identity]));
  }
  // Lists of results without names are in the order of the request.
  if (Array.isArray(ours) && Array.isArray(kafka) && ours.length === kafka.length && /^(filterR|r)esults$/.test(path)) {
    return ours.flatMap((entry, at) => compare(entry, kafka[at], path, entries));
  }
  if (!isFields(ours) || !isFields(kafka)) return [{ path, entries, ours, kafka }];
  const pathOf = (field: string) => (path === "" ? field : `${path}.${field}`);
  if (ours.errorCode !== kafka.errorCode) {
    return [{ path: pathOf("errorCode"), entries, ours: errorName(Number(ours.errorCode)), kafka: errorName(Number(kafka.errorCode)) }];
  }
  // Clients do not read the fields beside an error.
  if (ours.errorCode) return [];
  const fields = Object.keys(kafka).filter((field) => !IGNORED_FIELDS.has(field));
  return fields.flatMap((field) => compare(ours[field], kafka[field], pathOf(field), entries));
}

export function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);
}

function identityOf(entry: unknown): string | null {
  // A record's key does not identify it.
  if (!isFields(entry) || "body" in entry) return null;
  const field = IDENTITY_FIELDS.find((name) => name in entry);
  return field === undefined ? null : String(entry[field]);
}

function byIdentity(list: readonly unknown[]): Map<string, unknown> {
  const map = new Map<string, unknown>();
  for (const entry of list) {
    let identity = identityOf(entry) ?? "";
    while (map.has(identity)) identity += " again";
    map.set(identity, entry);
  }
  return map;
}
