/**
 * Issues and signs generated scopes. An oracle, which shares no code with the server, lists what each scope allows. A token must allow
 * exactly that, and never more than the token that made it. The same must hold for what a node or a program of 0.10.0 reads.
 */
import { afterAll, expect, test } from "bun:test";
import { decodeJwt } from "jose";
import { basicScopeOf } from "../../../src/domain/auth/basic-scope.ts";
import type { Scope, ScopeInput } from "../../../src/domain/auth/scope.ts";
import { decodeScope, encodeScope } from "../../../src/domain/auth/scope-format.ts";
import { findLesserEntry } from "../../../src/domain/auth/stream-rights.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { Authenticator } from "../../../src/services/auth/authenticator.ts";
import type { Grant } from "../../../src/services/auth/grant.ts";
import { Signer } from "../../../src/services/auth/signer.ts";
import { GroupAccess } from "../../../src/services/groups/group-access.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { startMemoryCore } from "../../support/memory-core.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const PARENT_COUNT = 40;
const CHILDREN_PER_PARENT = 25;

const READING = ["read", "head", "list"] as const;
const WRITING = ["create", "append", "trim", "close", "delete"] as const;
const OPERATIONS = [...READING, ...WRITING, "view"] as const;
type Operation = (typeof OPERATIONS)[number];

const STREAM_TEXTS = ["/", "/a", "/a/", "/a-", "/ab", "/a/b", "/a/b/", "/b"];
const GROUP_TEXTS = ["g", "g-", "g/", "g1"];
/** Any two matchers of these texts that differ do so in one of these names. */
const namesOf = (texts: readonly string[]): string[] => [...new Set(texts.flatMap((text) => [text, `${text}z`, `${text}/z`]))];
const STREAMS = namesOf(STREAM_TEXTS);
const GROUPS = namesOf(GROUP_TEXTS);

interface Entry {
  readonly exact?: string;
  readonly prefix?: string;
  readonly startsWith?: string;
  readonly ops?: readonly string[];
}

interface Rights {
  readonly streams: readonly Entry[];
  readonly ops: readonly string[];
  readonly groups?: ScopeInput["groups"];
  readonly consumerGroups?: readonly Entry[];
}

function isSelected({ exact, prefix, startsWith }: Entry, name: string): boolean {
  if (prefix === undefined) return exact === name || (startsWith !== undefined && name.indexOf(startsWith) === 0);
  const wanted = prefix.split("/");
  const segments = name.split("/");
  return wanted.every((segment, at) => segment === segments[at] || (segment === "" && at === wanted.length - 1 && at < segments.length));
}

/** The oracle. Each fact is an operation with a stream, or a group that `read` may change. */
function factsOf({ streams, ops, groups, consumerGroups }: Rights): Set<string> {
  const shared = [
    ...ops.filter((each) => each !== "issue_token"),
    ...(groups?.stream?.read ? READING : []),
    ...(groups?.stream?.write ? WRITING : []),
  ];
  const facts = new Set<string>();
  for (const entry of streams) {
    for (const name of STREAMS.filter((each) => isSelected(entry, each))) {
      for (const operation of entry.ops ?? shared) {
        facts.add(`${operation} ${name}`);
        if (operation === "read") facts.add(`view ${name}`);
      }
    }
  }
  if (![...facts].some((fact) => fact.startsWith("read "))) return facts;
  for (const group of GROUPS) if (consumerGroups?.some((entry) => isSelected(entry, group)) ?? true) facts.add(`group ${group}`);
  return facts;
}

/** In 0.10.0, each prefix is plain text, and no other member of a matcher counts. */
function factsInRelease({ streams = [], ops = [], groups }: Partial<Rights>): Set<string> {
  const asRead = streams.map(({ prefix, exact }) => (prefix === undefined ? { exact } : { startsWith: prefix }));
  return factsOf({ streams: asRead as Entry[], ops, groups });
}

function factsOfGrant(grant: Grant): Set<string> {
  const facts = STREAMS.flatMap((name) => OPERATIONS.filter((each) => grant.allows(each, name)).map((each) => `${each} ${name}`));
  const mayChange = (group: string): boolean => {
    try {
      return new GroupAccess(grant, "consume").groupName(group) === group;
    } catch (error) {
      if (isPicoError(error, "permission_denied")) return false;
      throw error;
    }
  };
  const groups = facts.some((fact) => fact.startsWith("read ")) ? GROUPS.filter(mayChange) : [];
  return new Set([...facts, ...groups.map((group) => `group ${group}`)]);
}

/** `size` is the most matchers, and the most operations in a list. */
function generate(random: SeededRandom, size: number, hasFlags: boolean): Rights {
  const some = <Item>(make: () => Item): Item[] => Array.from({ length: 1 + random.below(size) }, make);
  const entryOf = (texts: readonly string[]): Entry => ({ [random.pick(["exact", "prefix", "startsWith"])]: random.pick(texts) });
  const operations = (): Operation[] => [...new Set(some(() => random.pick([...OPERATIONS, "read", "read"] as const)))];
  const hasOwnOperations = random.below(3) > 0;
  const streams = some(() => ({ ...entryOf(STREAM_TEXTS), ...(hasOwnOperations && random.below(2) === 0 && { ops: operations() }) }));
  const hasShared = streams.some(({ ops }) => ops === undefined);
  return {
    streams,
    ops: hasShared ? operations() : [],
    ...(hasShared && hasFlags && { groups: { stream: { read: random.below(size + 2) > 2, write: random.below(size + 2) > 2 } } }),
    ...(random.below(3) === 0 && { consumerGroups: some(() => entryOf(GROUP_TEXTS)) }),
  };
}

/** Leaves out the scopes that are refused because an entry gives less than a wider one. */
function generateValid(random: SeededRandom, size: number, hasFlags: boolean): Rights {
  for (;;) {
    const rights = generate(random, size, hasFlags);
    if (findLesserEntry({ ...rights, groups: { stream: {}, tokens: {}, admin: {}, ...rights.groups } } as Scope) === null) return rights;
  }
}

const clock = new ManualClock(1_800_000_000_000);
const core = await startMemoryCore(clock);
const authenticator = new Authenticator({ clock, metadata: core.metadata, secret: () => "cluster secret" });
const signer = new Signer(authenticator, clock);
let issuedCount = 0;
afterAll(() => core.abandon());

async function issue(issuer: Grant | null, rights: Rights): Promise<string> {
  const scope = { ...rights, tokens: [{ prefix: "" }], ops: [...rights.ops, "issue_token"], audiences: ["pico"] } as ScopeInput;
  const issued = await settled(core.tokens.issue(issuer, `t${++issuedCount}`, scope));
  const stored = encodeScope(issued.scope);
  expect(decodeScope(stored)).toEqual(issued.scope);
  const facts = factsOf(issued.scope);
  expect(factsInRelease(JSON.parse(stored)).difference(facts)).toBeEmpty();
  expect(factsOf(basicScopeOf(issued.scope)).difference(facts)).toBeEmpty();
  return issued.token;
}

async function sign(grant: Grant, rights: Rights): Promise<string> {
  const { streams, ops, consumerGroups } = rights as Scope;
  const { token } = await signer.sign(grant, {
    streams,
    ops: ops.length === 0 ? null : ops,
    consumerGroups,
    ttlMs: 60_000,
    audience: "pico",
  });
  // A signer with `consumerGroups` exists only once no such node is left, so only the claims count.
  expect(factsInRelease(decodeJwt(token)).difference(factsOf(rights))).toBeEmpty();
  return token;
}

test.each([
  ["an issued", issue, true],
  ["a signed", sign, false],
] as const)("%s token allows what it asks for, and nothing that its maker does not", async (_, make, hasFlags) => {
  const random = new SeededRandom(hasFlags ? 1 : 2);
  const counts = { made: 0, refused: 0 };
  for (let parentAt = 0; parentAt < PARENT_COUNT; parentAt++) {
    const parentRights = generateValid(random, 6, true);
    const parent = await authenticator.authenticate(await issue(null, parentRights), "pico");
    const parentFacts = factsOf(parentRights);
    expect(factsOfGrant(parent), JSON.stringify(parentRights)).toEqual(parentFacts);

    for (let childAt = 0; childAt < CHILDREN_PER_PARENT; childAt++) {
      const rights = generateValid(random, 2, hasFlags);
      const scene = JSON.stringify({ parentRights, rights });
      const wanted = factsOf({ ...rights, consumerGroups: rights.consumerGroups ?? parentRights.consumerGroups } as Rights);
      const token = await make(parent, rights).catch((error: unknown) =>
        isPicoError(error, "permission_denied") ? null : Promise.reject(error),
      );
      counts[token === null ? "refused" : "made"] += 1;
      if (token === null) {
        // A flag needs the same flag, and groups are compared even without `read`. Any other scope within the maker's is accepted.
        const hasStricterRule = rights.consumerGroups !== undefined || Object.values(rights.groups?.stream ?? {}).includes(true);
        expect(hasStricterRule || !wanted.isSubsetOf(parentFacts), scene).toBe(true);
        continue;
      }
      expect(wanted.difference(parentFacts), scene).toBeEmpty();
      expect(factsOfGrant(await authenticator.authenticate(token, "pico")), scene).toEqual(wanted);
    }
  }
  expect(Math.min(counts.made, counts.refused)).toBeGreaterThan(100);
});
