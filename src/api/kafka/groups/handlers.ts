/** The APIs of consumer groups and their offsets. */
import type { Call, Handlers, KafkaContext } from "../handler.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import { deleteGroups, describeGroups, listGroups } from "./administration.ts";
import { GroupCall } from "./group-call.ts";
import { heartbeat, joinGroup, leaveGroup, syncGroup } from "./members.ts";
import { offsetCommit, offsetDelete, offsetFetch } from "./offsets.ts";

export function groupHandlers(context: KafkaContext): Handlers {
  const groupCall = (call: Call) => new GroupCall(context, call);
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
    ConsumerGroupHeartbeat: () => ({
      errorCode: ERROR_CODES.UNSUPPORTED_VERSION,
      errorMessage: "PicoMQ does not support the consumer group protocol; set group.protocol=classic",
      memberEpoch: 0,
      heartbeatIntervalMs: 0,
    }),
  };
}
