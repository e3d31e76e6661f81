/** Gives the targets of a scope's requests and of an erasure without requests in one form, and finds them by key. */
import { digestOf, keyMatcher } from "../../domain/erased-keys.ts";
import type { ErasureTarget } from "../commands/erasure-commands.ts";
import type { Erasure, ErasureRequest, ErasureScope, RequestTarget } from "./erasure.ts";

export interface ErasedTarget extends ErasureTarget, Omit<RequestTarget, "keys"> {
  /** 0 for an erasure without requests. */
  readonly requestId: number;
  readonly isFurther: boolean;
  /** When its ends were stored. */
  readonly storedAtMs: number;
}

type TargetFinder = (key: Uint8Array) => readonly ErasedTarget[];

export const KEYS_ONLY = { holderIds: [], copiesOf: null, ranges: [], dropped: [], dropsDeleted: false } as const;
const NO_TARGETS: readonly ErasedTarget[] = [];

/** Callers ask for each record, and a finder for many keys takes long to build. So all of these last as long as what they are made of. */
const TARGETS = new WeakMap<RequestTarget | ErasureTarget, ErasedTarget>();
const RUNNING = new WeakMap<object, readonly ErasedTarget[]>();
const UNFINISHED = new WeakMap<object, readonly ErasedTarget[]>();
const FINDERS = new WeakMap<readonly ErasedTarget[], TargetFinder>();

/** Returns the targets of the latest erasure, until it reaches the stage `store`. */
export function runningTargetsOf(scope: ErasureScope | null): readonly ErasedTarget[] {
  if (scope?.erasure === undefined) return NO_TARGETS;
  const { erasure } = scope;
  if (erasure.stage === "store" || erasure.stage === "done") return NO_TARGETS;
  return RUNNING.getOrInsertComputed(cacheKeyOf(scope), () => targetsOf(scope, ({ erasureId }) => erasureId === erasure.id));
}

/** Also returns those of the requests that wait, for an erasure or for their payloads. */
export function unfinishedTargetsOf(scope: ErasureScope | null): readonly ErasedTarget[] {
  if (scope === null || (scope.erasure ?? scope.erasureRequests) === undefined) return NO_TARGETS;
  return UNFINISHED.getOrInsertComputed(cacheKeyOf(scope), () => targetsOf(scope, () => true));
}

/** Returns those of the targets that have the key, in their order. It is fast if it gets the same array each time. */
export function targetsWithKey(targets: readonly ErasedTarget[], key: Uint8Array | null): readonly ErasedTarget[] {
  return key === null || targets.length === 0 ? NO_TARGETS : FINDERS.getOrInsertComputed(targets, targetFinder)(key);
}

/** It hashes a key once for each salt, and requests that overlap mostly share theirs. */
export function targetFinder(targets: readonly ErasedTarget[]): TargetFinder {
  const withKeys = targets.filter(({ digests }) => digests.length > 0);
  const finders = Array.from(
    Map.groupBy(withKeys, ({ salt }) => salt),
    ([salt, sameSalt]) => finderForSalt(salt, sameSalt),
  );
  const [first] = finders;
  if (first !== undefined && finders.length === 1) return first;
  return (key) => finders.flatMap((find) => find(key)).sort((left, right) => left.requestId - right.requestId);
}

function finderForSalt(salt: string, targets: readonly ErasedTarget[]): TargetFinder {
  const targetsByDigest = new Map<string, ErasedTarget[]>();
  for (const target of targets) for (const digest of target.digests) targetsByDigest.getOrInsert(digest, []).push(target);
  const hasKey = keyMatcher({ salt, digests: [...targetsByDigest.keys()] });
  if (targets.length === 1) return (key) => (hasKey(key) ? targets : NO_TARGETS);
  // A key may have millions of records, and its digest is slow to compute.
  const targetsByKey = new Map<string, readonly ErasedTarget[]>();
  return (key) => {
    if (!hasKey(key)) return NO_TARGETS;
    return targetsByKey.getOrInsertComputed(key.toBase64(), () => targetsByDigest.get(digestOf(salt, key)) ?? NO_TARGETS);
  };
}

/** The entry changes far more often than its list of requests, which is replaced whenever an erasure starts. */
function cacheKeyOf(scope: ErasureScope): object {
  return scope.erasure?.target ? scope : (scope.erasureRequests?.list ?? scope);
}

function targetsOf({ erasure, erasureRequests }: ErasureScope, isWanted: (request: ErasureRequest) => boolean): ErasedTarget[] {
  const requests = erasureRequests?.list.filter(isWanted) ?? [];
  return [...(erasure === undefined ? [] : ownTargetOf(erasure)), ...requests.flatMap(targetOfRequest)];
}

function ownTargetOf({ target, startedAtMs }: Erasure): ErasedTarget[] {
  if (target === null) return [];
  const times = { requestedAtMs: startedAtMs, storedAtMs: startedAtMs };
  return [TARGETS.getOrInsertComputed(target, () => ({ ...target, ...KEYS_ONLY, ...times, requestId: 0, isFurther: false }))];
}

function targetOfRequest({ target, requestId, leader, storedAtMs }: ErasureRequest): ErasedTarget[] {
  if (target === null) return [];
  const { keys, ...others } = target;
  return [TARGETS.getOrInsertComputed(target, () => ({ ...keys, ...others, requestId, storedAtMs, isFurther: leader !== null }))];
}
