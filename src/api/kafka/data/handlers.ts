/** The APIs that write records and look up their offsets. */

import type { Handlers, KafkaContext } from "../handler.ts";
import { describeLogDirs } from "./log-dirs.ts";
import { deleteRecords, listOffsets, offsetForLeaderEpoch } from "./offsets.ts";
import { Producing } from "./produce.ts";

export function dataHandlers(context: KafkaContext): Handlers {
  const producing = new Producing(context);
  return {
    Produce: (request, call) => producing.produce(request, call),
    ListOffsets: (request, call) => listOffsets(context, request, call),
    OffsetForLeaderEpoch: ({ body }, call) => offsetForLeaderEpoch(context, body, call),
    DeleteRecords: ({ body }, call) => deleteRecords(context, body, call),
    DescribeLogDirs: ({ body }, call) => describeLogDirs(context, body, call),
  };
}
