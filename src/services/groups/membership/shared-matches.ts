/** The matches that members with the same pattern have in common, so that a group stores and counts them once. */
import type { SharedMatches } from "../core/group-service.ts";
import type { StoredMember, StoredMembership } from "../core/record-format.ts";

export function matchesKeyOf(pattern: string, scope = ""): string {
  return Bun.CryptoHasher.hash("sha256", JSON.stringify([pattern, scope]), "base64url");
}

/** `matches` must be sorted. It is the result itself if there are no names, so that such members share one array. */
export function subscriptionOf(names: readonly string[], matches: readonly string[]): readonly string[] {
  return names.length === 0 ? matches : [...new Set([...names, ...matches])].sort();
}

export class MatchTable {
  readonly #byKey: Map<string, readonly string[]>;
  readonly #unsavedKeys = new Set<string>();

  constructor(stored: StoredMembership["matches"] = {}) {
    this.#byKey = new Map(Object.entries(stored));
  }

  get(key: string): readonly string[] | undefined {
    return this.#byKey.get(key);
  }

  /** Returns whether they have changed. */
  set({ key, names }: SharedMatches): boolean {
    if (this.#byKey.get(key) === names) return false;
    this.#byKey.set(key, names);
    this.#unsavedKeys.add(key);
    return true;
  }

  /** Returns the member with its whole subscription. */
  expand(member: StoredMember): StoredMember {
    if (member.matchesKey === undefined) return member;
    return { ...member, subscription: subscriptionOf(member.kafka?.names ?? [], this.get(member.matchesKey) ?? []) };
  }

  /** Returns the stored form of all members of the group. */
  compact(members: readonly StoredMember[]): Pick<StoredMembership, "members" | "matches"> {
    return this.#compact(members, keysOf(members));
  }

  /** Returns the stored form of the changed members, with the matches that have changed since the last call. Drops unused ones. */
  takeChanges(changed: readonly StoredMember[], all: Iterable<StoredMember>): Pick<StoredMembership, "members" | "matches"> {
    const used = keysOf(this.#byKey.size === 0 ? [] : [...all]);
    for (const key of this.#byKey.keys()) if (!used.has(key)) this.#byKey.delete(key);
    const changes = this.#compact(changed, this.#unsavedKeys.intersection(used));
    this.#unsavedKeys.clear();
    return changes;
  }

  #compact(members: readonly StoredMember[], keys: ReadonlySet<string>): Pick<StoredMembership, "members" | "matches"> {
    return {
      members: members.map((member) => (member.matchesKey === undefined ? member : { ...member, subscription: [] })),
      ...(keys.size > 0 && { matches: Object.fromEntries(Array.from(keys, (key) => [key, this.get(key) ?? []])) }),
    };
  }
}

function keysOf(members: readonly StoredMember[]): Set<string> {
  return new Set(members.flatMap(({ matchesKey }) => matchesKey ?? []));
}
