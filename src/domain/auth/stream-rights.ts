/** What each entry of a scope's `streams` allows in effect. An entry also gets the operations of every entry that covers its streams. */
import { contains, type Matcher, type TextMatcher, toTextMatchers } from "./matcher.ts";
import { OPERATION_GROUPS, type Scope, STREAM_PERMISSIONS, type StreamPermission } from "./scope.ts";
import { hasOwnOperations, sharedPermissionsOf, withView } from "./scope-operations.ts";

type Operations = Pick<Scope, "streams" | "groups" | "ops">;

export type StreamRights = Matcher & { readonly ops: StreamPermission[] };

/** An entry that seems to take operations away from some streams of a wider one, which it cannot. */
export interface LesserEntry {
  readonly entry: Matcher;
  readonly wider: Matcher;
  /** The operations that `wider` allows, and `entry` does not name. */
  readonly omitted: readonly StreamPermission[];
}

interface Entry {
  readonly matcher: Matcher;
  readonly names: readonly TextMatcher[];
  readonly ops: readonly StreamPermission[];
}

const WRITES: readonly StreamPermission[] = OPERATION_GROUPS.stream.write;

/** Returns each entry with every operation that is allowed on all of its streams. */
export function streamRightsOf(scope: Operations): StreamRights[] {
  const entries = entriesOf(scope);
  if (!hasOwnOperations(scope)) return entries.map(({ matcher, ops }) => ({ ...matcher, ops: [...ops] }));
  return entries.map(({ matcher, names }) => {
    const allowed = new Set(entries.filter((other) => contains(other.names, names)).flatMap(({ ops }) => ops));
    return { ...matcher, ops: STREAM_PERMISSIONS.filter((permission) => allowed.has(permission)) };
  });
}

/**
 * Finds an entry that omits an operation of a wider entry, and so looks like a restriction. One case does not look so, and is allowed:
 * an entry that adds operations to streams which the wider entry only lets the token read, as in "read everything, and write here".
 */
export function findLesserEntry(scope: Operations): LesserEntry | null {
  if (!hasOwnOperations(scope)) return null;
  const entries = entriesOf(scope);
  for (const entry of entries) {
    for (const wider of entries) {
      if (!contains(wider.names, entry.names)) continue;
      const omitted = wider.ops.filter((permission) => !entry.ops.includes(permission));
      const omitsWrite = omitted.some((permission) => WRITES.includes(permission));
      const addsNothing = entry.ops.every((permission) => wider.ops.includes(permission));
      if (omitsWrite || (omitted.length > 0 && addsNothing)) return { entry: entry.matcher, wider: wider.matcher, omitted };
    }
  }
  return null;
}

function entriesOf(scope: Operations): Entry[] {
  const shared = sharedPermissionsOf(scope);
  return scope.streams.map(({ ops, ...matcher }) => {
    const named = ops === undefined ? shared : withView(ops);
    return { matcher, names: toTextMatchers([matcher]), ops: STREAM_PERMISSIONS.filter((permission) => named.has(permission)) };
  });
}
