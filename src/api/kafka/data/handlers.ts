/** The APIs that write and read records. */
import type { Handlers, KafkaContext } from "../handler.ts";
import { fetch } from "./fetch.ts";
import { describeLogDirs } from "./log-dirs.ts";
import { deleteRecords, listOffsets, offsetForLeaderEpoch } from "./offsets.ts";
import type { PreparedPage } from "./partition-fetch.ts";
import { PreparedBatches } from "./prepared-batches.ts";
import { Producing } from "./produce.ts";

export function dataHandlers(context: KafkaContext): Handlers {
  const producing = new Producing(context);
  const prepared = new PreparedBatches<PreparedPage>(context.clock);
  return {
    Produce: (request, call) => producing.produce(request, call),
    Fetch: (request, call) => fetch(context, prepared, request, call),
    ListOffsets: (request, call) => listOffsets(context, request, call),
    OffsetForLeaderEpoch: ({ body }, call) => offsetForLeaderEpoch(context, body, call),
    DeleteRecords: ({ body }, call) => deleteRecords(context, body, call),
    DescribeLogDirs: ({ body }, call) => describeLogDirs(context, body, call),
  };
}
