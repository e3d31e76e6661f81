/**
 * Applies a token to a request about a group. The rules are:
 * - The token must allow the request's operation on every stream that the request names.
 * - A group whose name begins with a slash also belongs to that part of the namespace, as a stream does.
 * - If the scope has `consumerGroups`, the token may change only those groups.
 * - For any other name, the group's streams decide (`token-guard.ts`).
 * - A member needs only its own streams, whatever the group reads besides.
 * - The token sees nothing of a group's other streams, and cannot delete the group while it has any.
 */
import type { Permission } from "../../domain/auth/scope.ts";
import { GROUP_NAME_BYTES_MAX } from "../../domain/limits.ts";
import { isText } from "../../wire/json-object.ts";
import { checkStreamName } from "../../wire/stream-name.ts";
import { consumerPermissions, type Grant, mayViewConsumers, mayViewConsumersUnder } from "../auth/grant.ts";
import type { GroupFilter, GroupGuard, GroupService, KnownStreams } from "./core/group-service.ts";
import { ownsGroupName, TokenGuard } from "./token-guard.ts";

const SEGMENT_QUERY = /\?(?:partition|segment)=\d+$/;

export function isGroupName(text: string): boolean {
  return isIdentifier(text) && !/^\.\.?$/.test(text);
}

export function isIdentifier(value: unknown): value is string {
  return isText(value, GROUP_NAME_BYTES_MAX);
}

/** Whether a request only looks at a group, or changes it. */
export type GroupAction = "view" | "consume";

export class GroupAccess {
  /** What the token must allow on each stream. */
  readonly #permissions: readonly Permission[];

  /** `grant` is null if auth is off. */
  constructor(
    private readonly grant: Grant | null,
    private readonly action: GroupAction = "view",
  ) {
    this.#permissions = grant === null ? [] : consumerPermissions(grant, action === "view" ? "view" : "read");
  }

  /** Returns the stored name of a group. A token with automatic prefixes has groups of its own. Throws unless the token may use it. */
  groupName(given: string): string {
    const { grant } = this;
    if (grant === null) return given;
    const name = grant.resolve(given);
    if (name.startsWith("/")) grant.requireAll(this.#permissions, [{ exact: name }], "use a group of this name");
    if (this.action === "view" || !grant.excludesConsumer(name)) return name;
    throw grant.refusal(
      `may not join, reset or delete the group ${JSON.stringify(name)}; use one of its consumerGroups, or grant this one`,
    );
  }

  /** Returns the service for one request. */
  restrict(groups: GroupService): GroupService {
    const guard = this.guard();
    return guard === null ? groups : groups.guardedBy(guard);
  }

  /** Returns null if the token may use a group whatever streams it has. */
  guard(): GroupGuard | null {
    const { grant } = this;
    const permissions = this.#permissions;
    if (grant === null || permissions.every((each) => grant.allowsUnder(each, "/"))) return null;
    return new TokenGuard(grant, permissions);
  }

  /** Throws unless the token may act as, or look at, a member that subscribes to these streams. */
  requireMember(subscription: readonly string[]): void {
    this.guard()?.checkMember(subscription);
  }

  /** Returns the absolute name of a stream or topic in the request. */
  streamName(given: string): string {
    const name = this.grant?.resolve(given) ?? given;
    checkStreamName(name);
    this.requireStream(name);
    return name;
  }

  /** `name` is absolute. */
  requireStream(name: string): void {
    if (!this.allowsStream(name)) this.grant?.requireAll(this.#permissions, [{ exact: name }]);
  }

  allowsStream(name: string): boolean {
    return this.grant?.allowsAll(this.#permissions, name) ?? true;
  }

  /**
   * Like `streamName`, for a name that may have the query of a partition or segment. If a stream has that whole name, it is the one
   * meant, which `isNameTaken` tells.
   */
  unitName(given: string, isNameTaken: (name: string) => boolean): string {
    const { grant } = this;
    if (grant === null) return given;
    const unit = grant.resolve(given);
    const topic = unit.replace(SEGMENT_QUERY, "");
    // A token that may use neither name must not learn from the refusal which of them exists.
    const allowsEither = this.allowsStream(unit) || this.allowsStream(topic);
    this.requireStream(allowsEither && isNameTaken(unit) ? unit : topic);
    return unit;
  }

  /** Returns a stream, topic or unit as the client names it. */
  readonly shown = (name: string): string => this.grant?.relative(name) ?? name;

  /** Selects the groups that the token may describe, among those whose names start with `given`. */
  listFilter(given: string): GroupFilter {
    const { grant } = this;
    const prefix = grant?.resolve(given) ?? given;
    if (grant === null || mayViewConsumersUnder(grant, "/")) return { prefix, accepts: null };
    return { prefix, accepts: (group, streams) => mayDescribeGroup(grant, group, streams) };
  }

  /** The inverse of `groupName`. */
  listedName(name: string): string {
    const short = this.shown(name);
    return short === name ? name : short.slice(1);
  }
}

/** A group with no streams, or with unknown ones, may be another tenant's. Then only a name that belongs to the token is safe to show. */
function mayDescribeGroup(grant: Grant, group: string, { names, othersPrefix }: KnownStreams): boolean {
  if (group.startsWith("/") && !mayViewConsumers(grant, group)) return false;
  if (ownsGroupName(grant, group) || names.some((name) => mayViewConsumers(grant, name))) return true;
  return othersPrefix !== null && mayViewConsumersUnder(grant, othersPrefix);
}

/** Whether the token may see all that is known of a group, such as its total lag. */
export function mayViewWholeGroup(grant: Grant, group: string, { names, othersPrefix }: KnownStreams): boolean {
  const isPath = group.startsWith("/");
  if (isPath && !mayViewConsumers(grant, group)) return false;
  if (!names.every((name) => mayViewConsumers(grant, name))) return false;
  const hasOnlyOwnStreams = othersPrefix === null ? names.length > 0 : mayViewConsumersUnder(grant, othersPrefix);
  return hasOnlyOwnStreams || isPath;
}
