/**
 * Finds the requests about one stream, queue, group or root of subscriptions that a token is refused. After the checks that a route
 * declares, it runs those that the service makes once it knows the object's streams. It loads no queue and no group.
 */
import type { View } from "../../../metadata/state/view.ts";
import { type Grant, requireConsume } from "../../../services/auth/grant.ts";
import { CHANGE_ALL, DESCRIBE } from "../../../services/groups/coordinator/lookup.ts";
import type { GroupService, GuardedGroup, KnownStreams } from "../../../services/groups/core/group-service.ts";
import { GroupAccess } from "../../../services/groups/group-access.ts";
import { sourceOfQueue } from "../../../services/queues/definitions/directory.ts";
import { QueueAccess, READ_OUTPUT } from "../../../services/queues/definitions/queue-access.ts";
import { queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import { queueActionOf } from "./queues/queue-permissions.ts";
import { checksOn, type RequestCheck } from "./refusals.ts";

export const NAMED_KINDS = ["stream", "queue", "group", "root"] as const;

/** The name is as the token's requests have it, so it may be relative to an automatic prefix. */
export interface Named {
  readonly kind: (typeof NAMED_KINDS)[number];
  readonly name: string;
}

export interface NamedChecksDeps {
  readonly view: View;
  readonly groups: Pick<GroupService, "list">;
}

/** The part of a path that makes its request concern an object of this kind. */
const PATH_PARTS: Readonly<Record<Named["kind"], string>> = {
  stream: "/{name}",
  queue: "/_sys/queues/{queue}",
  group: "/_groups/{group}",
  root: "/_sys/subscriptions/{id}",
};

/** Returns the checks of the Pico protocol, whose paths begin with `basePath`. */
export async function namedChecks(deps: NamedChecksDeps, grant: Grant, { kind, name }: Named, basePath: string): Promise<RequestCheck[]> {
  const checksOfKind = (stream: string): RequestCheck[] =>
    checksOn(stream, grant, basePath).filter(({ request }) => request.includes(PATH_PARTS[kind]));
  if (kind === "queue") return queueChecks(deps.view, grant, grant.resolve(name), checksOfKind);
  if (kind === "group") return groupChecks(deps.groups, grant, grant.resolve(name), checksOfKind("/"));
  return checksOfKind(name);
}

/** `checksOfRoutes` takes the queue's source, on which some routes declare a need. */
function queueChecks(view: View, grant: Grant, queue: string, checksOfRoutes: (source: string) => RequestCheck[]): RequestCheck[] {
  const access = new QueueAccess(grant);
  const entry = view.streamByName(queueStreamName(queue));
  const source = entry === null ? null : sourceOfQueue(entry);
  return checksOfRoutes(source ?? "/").map(({ request, permissions, run }) => {
    const actions = permissions.flatMap((permission) => queueActionOf(permission) ?? []);
    const runAll = (): void => {
      for (const action of actions) access.checkName(queue, action);
      if (source === null) return;
      // This comes before the route's own checks, whose refusals would name a source that the token may not learn.
      for (const action of actions) access.checkSource(source, queue, action);
      run();
      checkOutputs(access, request, source);
    };
    return { request, permissions, run: runAll };
  });
}

/** Two requests also need a right on the outputs of the jobs. One that reads an output may be allowed for only some jobs. */
function checkOutputs(access: QueueAccess, request: string, source: string): void {
  if (request.endsWith(" finishedJobs")) access.checkCopyOfResults(source);
  if (request.startsWith("GET ") && request.endsWith("/output")) access.checkSomeOutput(source, READ_OUTPUT);
}

async function groupChecks(
  groups: NamedChecksDeps["groups"],
  grant: Grant,
  group: string,
  checksOfRoutes: readonly RequestCheck[],
): Promise<RequestCheck[]> {
  const { names, othersPrefix } = await knownStreamsOf(groups, group);
  const stopped: GuardedGroup = {
    name: group,
    streams: names,
    originalStreams: names,
    subscriptions: [],
    hasMembers: false,
    protocolType: null,
    replaced: [],
  };
  return checksOfRoutes.map(({ request, permissions, run }) => {
    const access = new GroupAccess(grant, permissions.includes(requireConsume) ? "consume" : "view");
    const runAll = (): void => {
      run();
      access.groupName(group);
      const guard = access.guard();
      // Only a loaded group knows its members and its original streams, so the requests under its path can still be refused for those.
      if (guard === null || !request.endsWith("{group}")) return;
      const isDelete = request.startsWith("DELETE ");
      if (othersPrefix === null) guard.checkUse(stopped, isDelete ? CHANGE_ALL : DESCRIBE);
      if (isDelete) guard.checkDelete(names);
    };
    return { request, permissions, run: runAll };
  });
}

/** Returns none for a group that does not exist. */
async function knownStreamsOf(groups: NamedChecksDeps["groups"], group: string): Promise<KnownStreams> {
  let found: KnownStreams = { names: [], othersPrefix: null };
  await groups.list(
    {
      prefix: group,
      accepts: (name, streams) => {
        if (name === group) found = streams;
        return true;
      },
    },
    null,
    // A name comes before all others that begin with it.
    1,
  );
  return found;
}
