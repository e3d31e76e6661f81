/** What one credential may do: the result of authentication, against which a request is authorized. A check reads only memory. */
import { contains, type Matcher, matches, matchesAllStartingWith, type TextMatcher, toTextMatchers } from "../../domain/auth/matcher.ts";
import { USERS_TOKEN_ID } from "../../domain/auth/oidc-settings.ts";
import { hasExpired, type Permission, type Scope } from "../../domain/auth/scope.ts";
import { permissionsOf } from "../../domain/auth/scope-operations.ts";
import { PicoError } from "../../lib/errors.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";
import type { Account } from "./account.ts";
import { describeMatchers, describeOperations, spellingOf } from "./missing-rights.ts";
import { namePrefixOf } from "./scope-input.ts";
import { isConfined } from "./scope-rules.ts";

/** A `user` has signed in with an OpenID Connect provider. A `database` grant proves access to the cluster secret, so it may issue any token. */
export type GrantKind = "stored" | "signed" | "user" | "anonymous" | "database";

export interface GrantSource {
  nowMs(): number;
  /** The token that has this id now. */
  token(id: string): TokenEntry | null;
  watch(grant: Grant, onEnded: () => void): () => void;
}

/** How many matchers a refusal lists. */
const MATCHERS_SHOWN_MAX = 3;

export class Grant {
  /** Stream names in requests are relative to it. Null if they are absolute. */
  readonly namePrefix: string | null;
  readonly coversAllStreams: boolean;
  /** The streams that the scope names. */
  readonly covered: readonly TextMatcher[];
  readonly #permissions: ReadonlySet<Permission>;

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
    /** Whether another stored token now applies to the user. */
    private readonly isSuperseded: (() => boolean) | null = null,
  ) {
    // A signed token's names are relative to its signer's prefix. A user's prefix has their subject filled in.
    this.namePrefix = namePrefixOf(kind === "signed" && token !== null ? token.scope : scope) || null;
    this.covered = toTextMatchers(scope.streams);
    this.coversAllStreams = matchesAllStartingWith(this.covered, "/");
    this.#permissions = permissionsOf(scope);
  }

  /** False once the token is revoked or has expired. */
  get isValid(): boolean {
    const { source, token, scope } = this;
    if (token !== null && source.token(token.id) !== token) return false;
    if (this.isSuperseded?.() === true) return false;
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

  allows(permission: Permission): boolean {
    return this.#permissions.has(permission);
  }

  /** `name` is absolute. */
  covers(name: string): boolean {
    return this.coversAllStreams || matches(this.covered, name);
  }

  coversPrefix(prefix: string): boolean {
    return this.coversAllStreams || matchesAllStartingWith(this.covered, prefix);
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

  /** Throws unless the operation is allowed, and if `name` is given, on that stream. */
  require(permission: Permission, name?: string): void {
    if (this.#permissions.has(permission) && (name === undefined || this.covers(name))) return;
    this.requireAll([permission], name === undefined ? [] : [{ exact: name }]);
  }

  /**
   * Throws one refusal that names all of these operations and streams that the token lacks. So the token must be allowed to learn the
   * names. `purpose` completes "cannot …", for a need that is not obvious from the request.
   */
  requireAll(permissions: readonly Permission[], streams: readonly Matcher[] = [], purpose?: string): void {
    const uncovered = streams.filter((each) => !this.coversAllStreams && !contains(this.covered, toTextMatchers([each])));
    if (uncovered.length > 0) throw this.notCovered(describeMatchers(uncovered), permissions, purpose);
    if (!permissions.every((each) => this.allows(each))) throw this.#lacking(permissions, null, purpose);
  }

  /** Returns the absolute form of a name from a request. */
  resolve(name: string): string {
    const prefix = this.namePrefix;
    if (prefix === null || name.startsWith(prefix)) return name;
    return `${prefix}${prefix.endsWith("/") ? "" : "/"}${name.replace(/^\/+/, "")}`;
  }

  /** The inverse of `resolve`, with a leading slash. A name stays absolute if its shorter form would resolve to another stream. */
  relative(name: string): string {
    if (this.namePrefix === null) return name;
    const short = name.slice(this.namePrefix.replace(/\/$/, "").length);
    return short.length > 1 && short.startsWith("/") && this.resolve(short) === name ? short : name;
  }

  /** `what` names the streams to grant, and must reveal nothing. The other parameters are those of `requireAll`. */
  notCovered(what: string, permissions: readonly Permission[] = [], purpose?: string): PicoError {
    const { streams } = this.scope;
    const shown = streams.slice(0, MATCHERS_SHOWN_MAX).map((each) => ("exact" in each ? each.exact : `the prefix ${spellingOf(each)}`));
    const covered = streams.length === 0 ? "no stream" : `only ${shown.join(", ")}${streams.length > shown.length ? " and others" : ""}`;
    return this.#lacking(permissions, `${what}${this.kind === "anonymous" ? "" : ` (the token covers ${covered})`}`, purpose);
  }

  #lacking(permissions: readonly Permission[], uncovered: string | null, purpose: string | undefined): PicoError {
    const missing = [...new Set(permissions)].filter((each) => !this.allows(each));
    const problems = missing.length === 0 ? [] : [`does not allow ${describeOperations(missing)}`];
    if (uncovered !== null) problems.push(`does not cover ${uncovered}`);
    return this.refusal(`${purpose === undefined ? "" : `cannot ${purpose}, because it `}${problems.join(", and ")}`);
  }

  /** `problem` continues a sentence about the token. A request without a credential gets 401, because one might help. */
  refusal(problem: string): PicoError {
    if (this.kind === "anonymous") return new PicoError("unauthenticated", `${this.#description} ${problem}; send a token`);
    return new PicoError("permission_denied", `${this.#description} ${problem}`);
  }

  get #description(): string {
    if (this.kind === "anonymous") return "anonymous access";
    if (this.kind === "user") return `user ${JSON.stringify(this.subject)} (token ${JSON.stringify(this.token?.id)})`;
    return this.kind === "stored" ? `token ${JSON.stringify(this.token?.id)}` : "the signed token";
  }
}

/** Throws unless the token may move the shared position of a group, queue or subscription. */
export function requireConsume(grant: Grant): void {
  requireConsumeFor(grant);
}

/** Like `requireConsume`, before the caller checks `further` operations. A refusal for the lack of `read` names those too. */
export function requireConsumeFor(grant: Grant, ...further: readonly Permission[]): void {
  refuseUserWithoutRole(grant);
  if (!grant.allows("read")) {
    const missing = describeOperations([...new Set<Permission>(["read", ...further])].filter((each) => !grant.allows(each)));
    const isViewer = grant.allows("view") && !grant.allows("append");
    throw grant.refusal(isViewer ? `may only view; this needs ${missing}` : `does not allow ${missing}`);
  }
  requireViewOfConsumers(grant);
}

/** Throws unless the token may look at groups, queues and subscriptions. One that is meant for web pages must also allow `create`. */
export function requireViewOfConsumers(grant: Grant): void {
  refuseUserWithoutRole(grant);
  grant.require("view");
  if (!mayViewConsumers(grant)) throw grant.refusal("may use groups, queues and subscriptions only if it also allows the operation create");
}

export function mayViewConsumers(grant: Grant): boolean {
  if (!grant.allows("view") || grant.isUserWithoutRole) return false;
  return grant.kind === "stored" || grant.kind === "user" || grant.allows("create");
}

/** The names of queues, groups and subscriptions are shared, so a stranger could take one that an application needs. */
export function refuseUserWithoutRole(grant: Grant): void {
  if (grant.isUserWithoutRole) throw grant.refusal("may not use queues, groups or subscriptions; only a user with a role may");
}
