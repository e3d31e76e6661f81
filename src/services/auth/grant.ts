/**
 * What one credential may do: the result of authentication, against which a request is authorized. A check reads only memory.
 *
 * The streams of a scope may differ in their operations. So a request is allowed only by a check that names both, such as `allows`.
 * `allowsSomewhere` and `covers` each tell only one half, and together they do not imply it.
 */
import {
  contains,
  type Matcher,
  matches,
  matchesAllStartingWith,
  type TextMatcher,
  textOf,
  toTextMatchers,
} from "../../domain/auth/matcher.ts";
import { USERS_TOKEN_ID } from "../../domain/auth/oidc-settings.ts";
import { hasExpired, type Permission, type Scope, STREAM_PERMISSIONS } from "../../domain/auth/scope.ts";
import { hasOwnOperations, matchersAllowing, permissionsOf } from "../../domain/auth/scope-operations.ts";
import { PicoError } from "../../lib/errors.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";
import type { Account } from "./account.ts";
import { describeMatchers, describeOperations, spellingOf } from "./missing-rights.ts";
import { namePrefixOf, resolveName } from "./scope-input.ts";
import { isConfined } from "./scope-rules.ts";

/** A `user` has signed in with an OpenID Connect provider. A `database` grant proves access to the cluster secret, so it may issue any token. */
export type GrantKind = "stored" | "signed" | "user" | "anonymous" | "database";

export interface GrantSource {
  nowMs(): number;
  /** The token that has this id now. */
  token(id: string): TokenEntry | null;
  watch(grant: Grant, onEnded: () => void): () => void;
}

export interface UserDetails {
  /** The login, address or name in the user's token, or null. It is only shown, because users can often change it. */
  readonly name: string | null;
  /** Why the token of all users applies. Null if a role's does, or if another node has verified the user. */
  readonly whyNoRole: string | null;
  /** Whether another stored token now applies to the user. Null if none can. */
  readonly isSuperseded: (() => boolean) | null;
}

/** How many matchers a refusal lists. */
const MATCHERS_SHOWN_MAX = 3;

export class Grant {
  /** Stream names in requests are relative to it. Null if they are absolute. */
  readonly namePrefix: string | null;
  readonly coversAllStreams: boolean;
  /** The streams that the scope names, with whichever operations. */
  readonly covered: readonly TextMatcher[];
  readonly #permissions: ReadonlySet<Permission>;
  /** The streams of each operation on streams. Null if all streams have the same operations, which is usual and needs no lookup. */
  readonly #streamsByPermission: ReadonlyMap<Permission, readonly TextMatcher[]> | null;
  /** Null if the scope does not list its consumer groups. */
  readonly #consumerGroups: readonly TextMatcher[] | null;

  constructor(
    private readonly source: GrantSource,
    readonly kind: GrantKind,
    /** The stored token, the one that signed this one, or the one that gives a user their rights. Null for `database`. */
    readonly token: TokenEntry | null,
    readonly scope: Scope,
    /** Counts what the credential uses, and enforces its limits. */
    readonly account: Account,
    /** Stamped on the records that it appends. Only a signed token or a user has one. */
    readonly subject: string | null = null,
    /** Null unless the kind is `user`. */
    readonly user: UserDetails | null = null,
  ) {
    // A signed token's names are relative to its signer's prefix. A user's prefix has their subject filled in.
    this.namePrefix = namePrefixOf(kind === "signed" && token !== null ? token.scope : scope) || null;
    this.covered = toTextMatchers(scope.streams);
    this.coversAllStreams = matchesAllStartingWith(this.covered, "/");
    this.#permissions = permissionsOf(scope);
    this.#streamsByPermission = hasOwnOperations(scope)
      ? new Map(STREAM_PERMISSIONS.map((permission) => [permission, toTextMatchers(matchersAllowing(scope, permission))]))
      : null;
    this.#consumerGroups = scope.consumerGroups === undefined ? null : toTextMatchers(scope.consumerGroups);
  }

  /** False once the token is revoked or has expired. */
  get isValid(): boolean {
    const { source, token, scope } = this;
    if (token !== null && source.token(token.id) !== token) return false;
    if (this.user?.isSuperseded?.() === true) return false;
    return scope.expiresAtMs === null || !hasExpired(scope, source.nowMs());
  }

  /** Throws `unauthenticated` unless `isValid`. */
  checkValid(): void {
    if (!this.isValid) throw this.invalidError();
  }

  invalidError(): PicoError {
    const { scope, source } = this;
    if (this.kind === "user" && !hasExpired(scope, source.nowMs())) {
      return new PicoError("unauthenticated", `the rights of ${this.#description} have changed or were revoked; repeat the request`);
    }
    const problem = hasExpired(scope, source.nowMs()) ? `expired at ${new Date(scope.expiresAtMs ?? 0).toISOString()}` : "was revoked";
    return new PicoError("unauthenticated", `${this.#description} ${problem}; get a new token`);
  }

  /** Calls `onEnded` once, soon after `isValid` becomes false. The returned function cancels that. */
  watch(onEnded: () => void): () => void {
    return this.source.watch(this, onEnded);
  }

  /** Whether it allows an operation on a stream, whose `name` is absolute. */
  allows(permission: Permission, name: string): boolean {
    if (this.#streamsByPermission === null) return this.#permissions.has(permission) && this.covers(name);
    return matches(this.streamsAllowing(permission), name);
  }

  allowsAll(permissions: readonly Permission[], name: string): boolean {
    return permissions.every((permission) => this.allows(permission, name));
  }

  allowsAny(permissions: readonly Permission[], name: string): boolean {
    return permissions.some((permission) => this.allows(permission, name));
  }

  /** Whether it allows the operation on every stream whose name begins with `text`. With `/`, those are all streams. */
  allowsUnder(permission: Permission, text: string): boolean {
    return matchesAllStartingWith(this.streamsAllowing(permission), text);
  }

  streamsAllowing(permission: Permission): readonly TextMatcher[] {
    if (!this.#permissions.has(permission)) return [];
    return this.#streamsByPermission?.get(permission) ?? this.covered;
  }

  /** For an operation on the cluster or on tokens, and to refuse a request early, before its streams are known. */
  allowsSomewhere(permission: Permission): boolean {
    return this.#permissions.has(permission);
  }

  /** Whether it has any operation on the stream. That lets it know the name, and decides what a confined admin operation shows. */
  covers(name: string): boolean {
    return this.coversAllStreams || matches(this.covered, name);
  }

  /** Whether the scope lists its consumer groups, and this group, queue or subscription is not among them. */
  excludesConsumer(name: string): boolean {
    return this.#consumerGroups !== null && !matches(this.#consumerGroups, name);
  }

  /**
   * Whether the scope names this very group, and its issuer may use the groups of all streams. Any other issuer, such as a tenant, could
   * name a group that is not its own.
   */
  wasGivenGroup(group: string): boolean {
    const { token, scope, source } = this;
    if (this.kind !== "stored" || token === null) return false;
    if (scope.consumerGroups?.some((each) => "exact" in each && each.exact === group) !== true) return false;
    if (token.issuedBy === "") return true;
    const issuer = source.token(token.issuedBy);
    return issuer !== null && matchesAllStartingWith(toTextMatchers(matchersAllowing(issuer.scope, "read")), "/");
  }

  /** Whether it may have records copied to any stream with their subjects. A stored token can sign any subject anyway. */
  get mayCopySubjects(): boolean {
    return this.kind === "stored" || this.kind === "database";
  }

  /** Whether it is a provider's user to whom no role applies. That may be anyone, because many providers let anyone sign up. */
  get isUserWithoutRole(): boolean {
    return this.kind === "user" && this.token?.id === USERS_TOKEN_ID;
  }

  /** Whether admin operations are limited to the streams that `covers` accepts. */
  get isConfined(): boolean {
    return isConfined(this.scope);
  }

  /** Throws unless the operation is allowed on the stream. Without `name`, it checks only `allowsSomewhere`. */
  require(permission: Permission, name?: string): void {
    if (name === undefined ? this.#permissions.has(permission) : this.allows(permission, name)) return;
    this.requireAll([permission], name === undefined ? [] : [{ exact: name }]);
  }

  /**
   * Throws unless each of the operations is allowed on each of the streams. One refusal names all that the token lacks, so it must be
   * allowed to learn the names. `purpose` completes "cannot …", for a need that is not obvious from the request.
   */
  requireAll(permissions: readonly Permission[], streams: readonly Matcher[] = [], purpose?: string): void {
    const isWithin = (allowed: readonly TextMatcher[], matcher: Matcher): boolean => contains(allowed, toTextMatchers([matcher]));
    const uncovered = this.coversAllStreams ? [] : streams.filter((each) => !isWithin(this.covered, each));
    if (uncovered.length > 0) throw this.notCovered(describeMatchers(uncovered), uncovered.map(textOf), permissions, purpose);
    if (!permissions.every((each) => this.allowsSomewhere(each))) throw this.#lacking(permissions, null, purpose);
    if (this.#streamsByPermission === null) return;

    const isLacking = (permission: Permission, matcher: Matcher): boolean => !isWithin(this.streamsAllowing(permission), matcher);
    const missing = [...new Set(permissions)].filter((permission) => streams.some((matcher) => isLacking(permission, matcher)));
    if (missing.length === 0) return;
    const where = streams.filter((matcher) => missing.some((permission) => isLacking(permission, matcher)));
    throw this.#cannot(purpose, `does not allow ${describeOperations(missing)} on ${describeMatchers(where)}`);
  }

  /** Returns the absolute form of a name from a request. */
  resolve(name: string): string {
    return resolveName(this.namePrefix, name);
  }

  /** The inverse of `resolve`, with a leading slash. A name stays absolute if its shorter form would resolve to another stream. */
  relative(name: string): string {
    if (this.namePrefix === null) return name;
    const short = name.slice(this.namePrefix.replace(/\/$/, "").length);
    return short.length > 1 && short.startsWith("/") && this.resolve(short) === name ? short : name;
  }

  /** `what` describes the streams to grant, which have the `names`. Both must reveal nothing. The rest is as for `requireAll`. */
  notCovered(what: string, names: readonly string[], permissions: readonly Permission[] = [], purpose?: string): PicoError {
    const { streams } = this.scope;
    const shown = streams.slice(0, MATCHERS_SHOWN_MAX).map((each) => ("exact" in each ? each.exact : `the prefix ${spellingOf(each)}`));
    const covered = streams.length === 0 ? "no stream" : `only ${shown.join(", ")}${streams.length > shown.length ? " and others" : ""}`;
    const seemsCovered = streams.some((each) => "prefix" in each && names.some((name) => name.startsWith(each.prefix)));
    const reason = seemsCovered ? "; a prefix covers whole segments, whereas startsWith matches any beginning of a name" : "";
    return this.#lacking(permissions, `${what}${this.kind === "anonymous" ? "" : ` (the token covers ${covered}${reason})`}`, purpose);
  }

  #lacking(permissions: readonly Permission[], uncovered: string | null, purpose: string | undefined): PicoError {
    const missing = [...new Set(permissions)].filter((each) => !this.allowsSomewhere(each));
    const problems = missing.length === 0 ? [] : [`does not allow ${describeOperations(missing)}`];
    if (uncovered !== null) problems.push(`does not cover ${uncovered}`);
    return this.#cannot(purpose, problems.join(", and "));
  }

  #cannot(purpose: string | undefined, problem: string): PicoError {
    return this.refusal(purpose === undefined ? problem : `cannot ${purpose}, because it ${problem}`);
  }

  /** `problem` continues a sentence about the token. A request without a credential gets 401, because one might help. */
  refusal(problem: string): PicoError {
    if (this.kind === "anonymous") return new PicoError("unauthenticated", `${this.#description} ${problem}; send a token`);
    return new PicoError("permission_denied", `${this.#description} ${problem}${this.roleNote}`);
  }

  /** Ends a refusal of a user to whom no role applies, who may well have one at the provider. Empty for anyone else. */
  get roleNote(): string {
    const whyNoRole = this.user?.whyNoRole ?? null;
    return whyNoRole === null ? "" : `. No role applies, because ${whyNoRole}`;
  }

  get #description(): string {
    if (this.kind === "anonymous") return "anonymous access";
    if (this.kind === "user") return `user ${JSON.stringify(this.subject)} (token ${JSON.stringify(this.token?.id)})`;
    return this.kind === "stored" ? `token ${JSON.stringify(this.token?.id)}` : "the signed token";
  }
}

/**
 * Returns the operations that the token needs on the streams of a group, queue or subscription: to look at it with `view`, or to move its
 * shared position with `read`. A token that is meant for web pages also needs `create`.
 */
export function consumerPermissions({ kind }: Grant, permission: "view" | "read"): readonly Permission[] {
  return kind === "stored" || kind === "user" ? [permission] : [permission, "create"];
}

/** Throws unless the token may move the shared position of some group, queue or subscription. The caller checks its streams. */
export function requireConsume(grant: Grant): void {
  requireConsumeFor(grant);
}

/** Like `requireConsume`, before the caller checks `further` operations. A refusal for the lack of `read` names those too. */
export function requireConsumeFor(grant: Grant, ...further: readonly Permission[]): void {
  refuseUserWithoutRole(grant);
  if (!grant.allowsSomewhere("read")) {
    const missing = describeOperations([...new Set<Permission>(["read", ...further])].filter((each) => !grant.allowsSomewhere(each)));
    const isViewer = grant.allowsSomewhere("view") && !grant.allowsSomewhere("append");
    throw grant.refusal(isViewer ? `may only view; this needs ${missing}` : `does not allow ${missing}`);
  }
  requireViewOfConsumers(grant);
}

/** Throws unless the token may look at some groups, queues and subscriptions. The caller checks their streams. */
export function requireViewOfConsumers(grant: Grant): void {
  refuseUserWithoutRole(grant);
  grant.require("view");
  if (consumerPermissions(grant, "view").every((each) => grant.allowsSomewhere(each))) return;
  throw grant.refusal("may use groups, queues and subscriptions only if it also allows the operation create");
}

/** Whether the token may move the position of a group on this stream. */
export function mayConsume(grant: Grant, stream: string): boolean {
  return !grant.isUserWithoutRole && grant.allowsAll(consumerPermissions(grant, "read"), stream);
}

/** Whether the token may look at the groups and queues of this stream. */
export function mayViewConsumers(grant: Grant, stream: string): boolean {
  return !grant.isUserWithoutRole && grant.allowsAll(consumerPermissions(grant, "view"), stream);
}

/** Like `mayViewConsumers`, for every stream whose name begins with `text`, such as those under the root of a subscription. */
export function mayViewConsumersUnder(grant: Grant, text: string): boolean {
  return !grant.isUserWithoutRole && consumerPermissions(grant, "view").every((each) => grant.allowsUnder(each, text));
}

/** The names of queues, groups and subscriptions are shared, so a stranger could take one that an application needs. */
export function refuseUserWithoutRole(grant: Grant): void {
  if (grant.isUserWithoutRole) throw grant.refusal("may not use queues, groups or subscriptions; only a user with a role may");
}
