/** The APIs of consumer groups and their offsets. */
import type { Handlers, KafkaContext } from "../handler.ts";
import { deleteGroups, describeGroups, listGroups } from "./administration.ts";
import { findCoordinator } from "./find-coordinator.ts";
import { GroupCall } from "./group-call.ts";
import { heartbeat, joinGroup, leaveGroup, syncGroup } from "./members.ts";
import { offsetCommit, offsetDelete, offsetFetch } from "./offsets.ts";

export function groupHandlers(context: KafkaContext): Handlers {
  return {
    FindCoordinator: (request, call) => findCoordinator(request, new GroupCall(context, call)),
    JoinGroup: (request, call) => joinGroup(request, new GroupCall(context, call)),
    SyncGroup: (request, call) => syncGroup(request, new GroupCall(context, call)),
    Heartbeat: (request, call) => heartbeat(request, new GroupCall(context, call)),
    LeaveGroup: (request, call) => leaveGroup(request, new GroupCall(context, call)),
    OffsetCommit: (request, call) => offsetCommit(request, new GroupCall(context, call)),
    OffsetFetch: (request, call) => offsetFetch(request, new GroupCall(context, call)),
    OffsetDelete: (request, call) => offsetDelete(request, new GroupCall(context, call)),
    DescribeGroups: (request, call) => describeGroups(request, new GroupCall(context, call)),
    ListGroups: (request, call) => listGroups(request, new GroupCall(context, call)),
    DeleteGroups: (request, call) => deleteGroups(request, new GroupCall(context, call)),
  };
}
