/** TxnOffsetCommit. It goes to the group's coordinator, which asks the transaction's. */
import type { StoredOffset } from "../../../services/groups/core/record-format.ts";
import { OFFSET_BYTES } from "../../../services/transactions/transaction-budget.ts";
import { GroupCall } from "../groups/group-call.ts";
import { claimOf } from "../groups/members.ts";
import { checkOffset, mapPartitions, resolvePartitions, usable } from "../groups/offsets.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import { enlist } from "./producers.ts";
import type { TransactionCall } from "./transaction-call.ts";

/** From this version on, a producer sends no AddOffsetsToTxn. */
const ADDS_GROUP_VERSION_MIN = 5;

export async function txnOffsetCommit(
  { body, version }: KafkaRequest<"TxnOffsetCommit">,
  call: TransactionCall,
): Promise<ResponseBody<"TxnOffsetCommit">> {
  const { context, client } = call;
  const groupCall = new GroupCall(context, client, "consume");
  try {
    const producer = { id: call.authorize(body.transactionalId, "write"), producerId: String(body.producerId) };
    const group = await groupCall.open(body.groupId);
    const topics = mapPartitions(await resolvePartitions(body.topics, call, "read"), (each) => ({
      ...each,
      errorCode: each.errorCode || (each.committedOffset < 0 ? ERROR_CODES.OFFSET_OUT_OF_RANGE : checkOffset(each)),
    }));
    const offsets = usable(topics).map(
      (each): StoredOffset => [each.streamId, Number(each.committedOffset), each.committedMetadata || null],
    );
    if (offsets.length === 0) return { topics };
    const enlistment = { ...producer, epoch: body.producerEpoch, streamIds: [], groups: [group], adds: version >= ADDS_GROUP_VERSION_MIN };
    const pendingBytes = offsets.reduce((sum, [, , metadata]) => sum + OFFSET_BYTES + (metadata?.length ?? 0), 0);
    const staged = { ...producer, offsets, enlist: () => enlist(context.transactions, { ...enlistment, pendingBytes }, client) };
    const claim = claimOf({ ...body, generationId: body.generationIdOrMemberEpoch });
    await groupCall.groups.transactional.stage(group, staged, claim, client.startNext);
    return { topics };
  } catch (error) {
    const errorCode = groupCall.errorCodeOf(error, { capacity_exceeded: "INVALID_COMMIT_OFFSET_SIZE" });
    return { topics: mapPartitions(body.topics, ({ partitionIndex }) => ({ partitionIndex, errorCode })) };
  }
}
