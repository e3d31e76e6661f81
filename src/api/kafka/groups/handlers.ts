/** The APIs of consumer groups and their offsets. */
import type { Call, Handlers, KafkaContext } from "../handler.ts";
import { deleteGroups, describeGroups, listGroups } from "./administration.ts";
import { ConsumerGroupRequests } from "./consumer-groups.ts";
import { GroupCall } from "./group-call.ts";
import { heartbeat, joinGroup, leaveGroup, syncGroup } from "./members.ts";
import { offsetCommit, offsetDelete, offsetFetch } from "./offsets.ts";

export function groupHandlers(context: KafkaContext): Handlers {
  const groupCall = (call: Call) => new GroupCall(context, call);
  const consumers = new ConsumerGroupRequests(context);
  return {
    JoinGroup: (request, call) => joinGroup(request, groupCall(call)),
    SyncGroup: (request, call) => syncGroup(request, groupCall(call)),
    Heartbeat: (request, call) => heartbeat(request, groupCall(call)),
    LeaveGroup: (request, call) => leaveGroup(request, groupCall(call)),
    OffsetCommit: (request, call) => offsetCommit(request, groupCall(call)),
    OffsetFetch: (request, call) => offsetFetch(request, groupCall(call)),
    OffsetDelete: (request, call) => offsetDelete(request, groupCall(call)),
    DescribeGroups: (request, call) => describeGroups(request, groupCall(call)),
    ListGroups: (request, call) => listGroups(request, groupCall(call)),
    DeleteGroups: (request, call) => deleteGroups(request, groupCall(call)),
    ConsumerGroupHeartbeat: (request, call) => consumers.heartbeat(request, groupCall(call)),
    ConsumerGroupDescribe: (request, call) => consumers.describe(request, groupCall(call)),
  };
}
