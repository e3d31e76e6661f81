/** The APIs of consumer groups and their offsets. */
import type { Call, Handlers, KafkaContext } from "../handler.ts";
import { deleteGroups, describeGroups, listGroups } from "./administration.ts";
import { ConsumerGroupRequests } from "./consumer-groups.ts";
import { GroupCall } from "./group-call.ts";
import { heartbeat, joinGroup, leaveGroup, syncGroup } from "./members.ts";
import { offsetCommit, offsetDelete, offsetFetch } from "./offsets.ts";

export function groupHandlers(context: KafkaContext): Handlers {
  const viewing = (call: Call) => new GroupCall(context, call, "view");
  const consuming = (call: Call) => new GroupCall(context, call, "consume");
  const consumers = new ConsumerGroupRequests(context);
  return {
    JoinGroup: (request, call) => joinGroup(request, consuming(call)),
    SyncGroup: (request, call) => syncGroup(request, consuming(call)),
    Heartbeat: (request, call) => heartbeat(request, consuming(call)),
    LeaveGroup: (request, call) => leaveGroup(request, consuming(call)),
    OffsetCommit: (request, call) => offsetCommit(request, consuming(call)),
    OffsetFetch: (request, call) => offsetFetch(request, viewing(call)),
    OffsetDelete: (request, call) => offsetDelete(request, consuming(call)),
    DescribeGroups: (request, call) => describeGroups(request, viewing(call)),
    ListGroups: (request, call) => listGroups(request, viewing(call)),
    DeleteGroups: (request, call) => deleteGroups(request, consuming(call)),
    ConsumerGroupHeartbeat: (request, call) => consumers.heartbeat(request, consuming(call)),
    ConsumerGroupDescribe: (request, call) => consumers.describe(request, viewing(call)),
  };
}
