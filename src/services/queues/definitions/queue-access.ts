/**
 * Checks that a token allows a request about a queue. There are four rules:
 * - As with a consumer group, the token must allow the operations of the request on the source.
 * - A queue whose name begins with a slash belongs to that part of the namespace, where the token needs the same operations.
 * - A queue is a consumer of its source, as a group is. So a scope that lists its consumer groups may use only the queues in that list, and
 *   those whose own name it covers, such as `/emails` for the queue `emails`. It may still send to any queue, and follow what it has sent.
 * - A token that sets a queue up must also be allowed to do whatever the queue will do on its behalf, such as trim the source.
 */
import { type Matcher, matchesAllStartingWith, textOf } from "../../../domain/auth/matcher.ts";
import type { Permission } from "../../../domain/auth/scope.ts";
import type { PicoError } from "../../../lib/errors.ts";
import { defaultDeadLetters, defaultSource, type QueueSettings } from "../../../wire/queue-settings.ts";
import type { Payer } from "../../auth/account.ts";
import {
  consumerPermissions,
  type Grant,
  mayViewConsumers,
  refuseUserWithoutRole,
  requireConsume,
  requireConsumeFor,
  requireViewOfConsumers,
} from "../../auth/grant.ts";
import { describeMatchers, describeOperations } from "../../auth/missing-rights.ts";
import { outputDirectory } from "./output-streams.ts";
import { shortensKeeping } from "./settings.ts";

/**
 * What a request does to a queue. `inspect` shows its settings and counts, and is also allowed to a sender, which needs the name of the
 * source. `view` also shows its jobs.
 */
export type QueueAction = "consume" | "view" | "inspect" | "send" | keyof typeof ALSO_NEEDED;

/** The operations that each of these actions needs besides `read`. They affect the whole queue, so a worker's token must not be enough. */
const ALSO_NEEDED = {
  configure: ["create"],
  schedule: ["create", "append"],
  redrive: ["append"],
  rerun: ["append", "trim"],
  purge: ["trim"],
  delete: ["delete"],
} as const;

/** What a request needs on the outputs of a queue's jobs. */
export interface OutputRights {
  readonly permissions: readonly Permission[];
  /** Completes "cannot …" in a refusal. */
  readonly purpose: string;
}

export const READ_OUTPUT: OutputRights = { permissions: ["view"], purpose: "read the output of a job" };
const COPY_RESULTS: OutputRights = { permissions: ["view"], purpose: "have the results of jobs copied to finishedJobs" };

/**
 * Throws unless the token has the permissions for the action on some stream:
 * - `send` needs `append`.
 * - `view` needs the permission to view consumers. `inspect` needs either that or `append`.
 * - `consume` needs the permission to consume. The actions in `ALSO_NEEDED` need that and more.
 */
export function requireAction(grant: Grant, action: QueueAction): void {
  refuseUserWithoutRole(grant);
  if (action === "send" || (action === "inspect" && grant.allowsSomewhere("append"))) grant.require("append");
  else if (action === "inspect" || action === "view") requireViewOfConsumers(grant);
  else if (action === "consume") requireConsume(grant);
  else {
    requireConsumeFor(grant, ...ALSO_NEEDED[action]);
    grant.requireAll(ALSO_NEEDED[action]);
  }
}

/** Returns the operations that the action needs on a queue's source or name. */
function permissionsFor(grant: Grant, action: QueueAction, name: string): readonly Permission[] {
  if (action === "send") return ["append"];
  if (action === "inspect" && (grant.allows("append", name) || !grant.allowsSomewhere("view"))) return ["append"];
  if (action === "inspect" || action === "view") return consumerPermissions(grant, "view");
  const consuming = consumerPermissions(grant, "read");
  return action === "consume" ? consuming : [...consuming, ...ALSO_NEEDED[action]];
}

function requireActionOn(grant: Grant, action: QueueAction, name: string, purpose?: string): void {
  const permissions = permissionsFor(grant, action, name);
  if (!grant.allowsAll(permissions, name)) grant.requireAll(permissions, [{ exact: name }], purpose);
}

/** Whether the action is one of a sender. Any token that may append to a source makes jobs for all of its queues. */
function isOpenToSenders(action: QueueAction): boolean {
  return action === "send" || action === "inspect" || action === "view";
}

/** Whether the scope's `consumerGroups` leave the queue to the token, by the queue's name alone. */
function isOwnQueue(grant: Grant, action: QueueAction, queue: string): boolean {
  if (!grant.excludesConsumer(queue)) return true;
  const ownName = defaultSource(queue);
  return grant.allowsAll(permissionsFor(grant, action, ownName), ownName);
}

function isWithinGroups(grant: Grant, action: QueueAction, queue: string, source: string): boolean {
  return isOwnQueue(grant, action, queue) || (isOpenToSenders(action) && grant.allows("append", source));
}

function notAmongGroups(grant: Grant, action: QueueAction, queue: string): PicoError {
  const ownName = defaultSource(queue);
  const rights = `${describeOperations(permissionsFor(grant, action, ownName))} on ${describeMatchers([{ exact: ownName }])}`;
  return grant.refusal(
    `may not use the queue ${JSON.stringify(queue)}, which is not among its consumerGroups; add it there, or grant ${rights}`,
  );
}

/**
 * The refusal for a token that does not cover a queue's source. That token may not learn the source's name. So the refusal names the default
 * source, in the same words whether or not the queue has that one. It also names the queue, because a request may concern several.
 */
export function sourceNotCovered(grant: Grant, queue: string, rights?: OutputRights): PicoError {
  const usual = defaultSource(queue);
  const what = `the source of queue ${JSON.stringify(queue)}`;
  if (grant.covers(usual)) {
    return grant.notCovered(`${what}, which is the stream in that queue's setting source`, [], rights?.permissions, rights?.purpose);
  }
  const needsOutputs = rights !== undefined && !matchesAllStartingWith(grant.covered, outputDirectory(usual));
  const matchers: Matcher[] = needsOutputs ? [{ exact: usual }, { prefix: outputDirectory(usual) }] : [{ exact: usual }];
  const remedy = `unless the queue names another source, grant ${describeMatchers(matchers)}`;
  return grant.notCovered(`${what}; ${remedy}`, [usual], rights?.permissions, rights?.purpose);
}

export class QueueAccess {
  /** `grant` is null if auth is off. */
  constructor(private readonly grant: Grant | null) {}

  maySeeJobs(source: string): boolean {
    return this.grant === null || mayViewConsumers(this.grant, source);
  }

  /** The accounts that a schedule counts against if this token sets it. */
  get payers(): Payer[] {
    return this.grant?.account.payers() ?? [];
  }

  /** Checks the action and the queue's name. Call it before the queue is looked up, so that a 404 does not reveal which queues exist. */
  checkName(queue: string, action: QueueAction): void {
    const { grant } = this;
    if (grant === null) return;
    requireAction(grant, action);
    if (queue.startsWith("/")) requireActionOn(grant, action, queue, "use a queue of this name");
    if (!isOpenToSenders(action) && !isOwnQueue(grant, action, queue)) throw notAmongGroups(grant, action, queue);
  }

  /** Checks the action on the queue's source. `rights` is not checked, but a refusal also names what it needs. */
  checkSource(source: string, queue: string, action: QueueAction, rights?: OutputRights): void {
    const { grant } = this;
    if (grant === null) return;
    if (!grant.covers(source)) throw sourceNotCovered(grant, queue, rights);
    requireActionOn(grant, action, source, rights?.purpose);
    if (!isWithinGroups(grant, action, queue, source)) throw notAmongGroups(grant, action, queue);
  }

  /** Makes both checks, for a caller that has found the queue without the token. */
  checkQueue(queue: string, source: string, action: QueueAction): void {
    this.checkName(queue, action);
    this.checkSource(source, queue, action);
  }

  /**
   * Checks the token for a name among the outputs of `source`. Call it once that is known to be covered. A refusal names the
   * prefix of all the source's outputs. A narrower right would not last beyond this job or queue, and the output of a duplicate has the
   * reference of another job, which the token may not learn.
   */
  checkOutputs(source: string, name: string, { permissions, purpose }: OutputRights): void {
    const { grant } = this;
    if (grant === null || grant.allowsAll(permissions, name)) return;
    const lacksOnlyOperations = grant.covers(name) && !permissions.every((permission) => grant.allowsSomewhere(permission));
    grant.requireAll(permissions, lacksOnlyOperations ? [] : [{ prefix: outputDirectory(source) }], purpose);
  }

  isListed(queue: string, source: string): boolean {
    return this.#allowsAction("inspect", queue, source);
  }

  /** Whether the token may read the source, even if it may not look at the queue. */
  mayViewSource(queue: string, source: string): boolean {
    const { grant } = this;
    if (grant === null) return true;
    const mayViewName = !queue.startsWith("/") || grant.allows("view", queue);
    return grant.allows("view", source) && mayViewName && isWithinGroups(grant, "view", queue, source);
  }

  #allowsAction(action: QueueAction, queue: string, source: string): boolean {
    const { grant } = this;
    if (grant === null) return true;
    const isAllowedOn = (name: string): boolean => grant.allowsAll(permissionsFor(grant, action, name), name);
    if (grant.isUserWithoutRole || !isWithinGroups(grant, action, queue, source)) return false;
    return isAllowedOn(source) && (!queue.startsWith("/") || isAllowedOn(queue));
  }

  /** Whether the token has any operation on the queue. That decides what a confined admin operation shows. */
  covers(queue: string, source: string): boolean {
    const { grant } = this;
    if (grant === null) return true;
    if (!grant.covers(source) || (queue.startsWith("/") && !grant.covers(queue))) return false;
    return !grant.excludesConsumer(queue) || grant.covers(defaultSource(queue)) || grant.allows("append", source);
  }

  coversStream(name: string): boolean {
    return this.grant === null || this.grant.covers(name);
  }

  /**
   * Whether the token may view the queue, and so gets the workers' errors in its output streams. Without auth, nothing tells the page of a
   * signed URL from an operator, so only the queue's own routes have them.
   */
  maySeeErrors(queue: string, source: string): boolean {
    return this.grant !== null && this.#allowsAction("view", queue, source);
  }

  /** Without auth, anyone may view the queue, so there is nothing to refuse. */
  refuseHiddenErrors(output: string, purpose: string): void {
    if (this.grant === null) return;
    throw this.grant.refusal(
      `cannot ${purpose} ${output}, which would show the errors of its job; use a token that may view the job's queue`,
    );
  }

  allows(permission: Permission, name: string): boolean {
    return this.grant === null || this.grant.allows(permission, name);
  }

  require(permission: Permission, name: string): void {
    this.grant?.require(permission, name);
  }

  requireAll(permissions: readonly Permission[], name: string, purpose?: string): void {
    this.grant?.requireAll(permissions, [{ exact: name }], purpose);
  }

  /**
   * Throws unless the token may itself do what these settings make the queue do. `before` has the old settings, or is null for a new queue.
   * `exists` tells whether there is a stream or topic of a name.
   *
   * A new queue needs no further right to trim a source that it creates, or to create its default stream of dead letters, because neither
   * holds anyone else's records.
   */
  checkSettings(before: QueueSettings | null, settings: QueueSettings, exists: (name: string) => boolean): void {
    const { source, deadLetters, trim, finishedJobs } = settings;
    this.requireAll(["read", "create"], source);
    if (finishedJobs && finishedJobs !== before?.finishedJobs) this.#checkFinishedJobs(source, finishedJobs, exists(finishedJobs));
    const isNewQueue = before === null;
    const createsSource = isNewQueue && !exists(source);
    if (trim && before?.trim !== true && !createsSource) this.require("trim", source);
    if (before !== null && shortensKeeping(before, settings)) this.requireAll(["trim"], source, "shorten keepFinishedMs");
    const createsDeadLetters = isNewQueue && deadLetters === defaultDeadLetters(source) && !exists(deadLetters);
    if (createsDeadLetters || deadLetters === before?.deadLetters) return;
    // A record's subject says who sent it, and a dead letter keeps that of its job. By choosing the stream, a token could put records there
    // in the name of others.
    if (this.grant?.mayCopySubjects === false && deadLetters !== defaultDeadLetters(source)) {
      throw this.grant.refusal("cannot choose deadLetters, because dead letters keep their subjects; leave it out, or use a stored token");
    }
    this.requireAll(permissionsToFill(exists(deadLetters)), deadLetters);
  }

  #checkFinishedJobs(source: string, target: string, hasTarget: boolean): void {
    const { grant } = this;
    if (grant === null) return;
    const { purpose } = COPY_RESULTS;
    const outputs = { prefix: outputDirectory(source) };
    // If the token covers neither, one refusal names both.
    grant.requireAll([], [outputs, { exact: target }], purpose);
    grant.requireAll(permissionsToFill(hasTarget), [{ exact: target }], purpose);
    this.checkCopyOfResults(source);
  }

  /** The part of the check for `finishedJobs` that does not depend on the stream which it names. */
  checkCopyOfResults(source: string): void {
    this.grant?.requireAll(COPY_RESULTS.permissions, [{ prefix: outputDirectory(source) }], COPY_RESULTS.purpose);
  }

  /** Throws if `checkOutputs` would for the output of every job. */
  checkSomeOutput(source: string, { permissions, purpose }: OutputRights): void {
    const { grant } = this;
    if (grant === null) return;
    const directory = outputDirectory(source);
    const isAllowedOnSome = (permission: Permission): boolean =>
      grant.streamsAllowing(permission).some((matcher) => textOf(matcher).startsWith(directory));
    if (!permissions.every(isAllowedOnSome)) grant.requireAll(permissions, [{ prefix: directory }], purpose);
  }
}

/** A queue creates the stream for its dead letters or finished jobs if that is missing. */
function permissionsToFill(hasStream: boolean): readonly Permission[] {
  return hasStream ? ["append"] : ["append", "create"];
}
