/** The part of a scope that needs no `consumerGroups`, and no `startsWith` or `ops` in its streams. */
import { textOf } from "./matcher.ts";
import { type Permission, type Scope, STREAM_PERMISSIONS } from "./scope.ts";
import { hasOwnOperations, isStreamPermission, matchersAllowing } from "./scope-operations.ts";

/** Returns the scope itself if that is all of it. The result is never wider, so a program that issues a copy of it widens nothing. */
export function basicScopeOf(scope: Scope): Scope {
  const { consumerGroups, ...members } = scope;
  const hasSameOperations = consumerGroups === undefined && !hasOwnOperations(scope);
  if (hasSameOperations && !scope.streams.some((matcher) => "startsWith" in matcher)) return scope;
  const streams = scope.streams.map((matcher) => ("exact" in matcher ? { exact: matcher.exact } : { prefix: textOf(matcher) }));
  if (hasSameOperations) return { ...members, streams };

  const isOnAllStreams = (permission: Permission): boolean =>
    streams.length > 0 && matchersAllowing(scope, permission).length === streams.length;
  // Only `read` lets a token change a group.
  const onStreams = STREAM_PERMISSIONS.filter((each) => isOnAllStreams(each) && !(each === "read" && consumerGroups !== undefined));
  const ops = [...onStreams, ...scope.ops.filter((each) => !isStreamPermission(each))];
  return { ...members, streams, groups: { ...scope.groups, stream: { read: false, write: false } }, ops };
}
