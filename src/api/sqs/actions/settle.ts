/** `DeleteMessage`, `ChangeMessageVisibility` and their batches. */
import { parseReceipt } from "../../../services/queues/definitions/receipt.ts";
import type { Action, Call, Queue } from "../call.ts";
import { VISIBILITY_SECONDS_MAX } from "../queue-attributes.ts";
import { invalidParameter, missingParameter, SqsError, shown } from "../wire/errors.ts";
import type { Input } from "../wire/input.ts";
import { batchResult, isSuccess, type Outcome, outcomeOf, readEntries, singleResult } from "./batch.ts";

type Settle = (call: Call, queue: Queue, entries: readonly Input[]) => Promise<Outcome[]>;

/** As in SQS, deleting a message that is gone succeeds, and a FIFO queue refuses to delete one that a later receiver has. */
const deleteAll: Settle = async (call, queue, entries) => {
  const receipts = entries.map((entry) => outcomeOf(() => readReceipt(queue, entry)));
  const ack = receipts.filter(isSuccess);
  const stale = ack.length === 0 ? [] : (await call.context.deletes.run(call, queue, ack)).result;
  return receipts.map((receipt) => {
    if (!isSuccess(receipt)) return receipt;
    return queue.settings.ordered && stale.includes(receipt)
      ? invalidParameter("ReceiptHandle", receipt, "The receipt handle has expired.")
      : {};
  });
};

/**
 * A late heartbeat hides the message again. A timeout of 0 gives it up, so that always succeeds, and never affects another worker.
 * Go CDK ignores `ReceiptHandleIsInvalid`, and ends its subscription after any other error.
 */
const changeAll: Settle = async (call, queue, entries) => {
  const changes = entries.map((entry) => outcomeOf(() => ({ leaseMs: readTimeoutMs(entry), receipt: readReceipt(queue, entry) })));
  const valid = changes.filter(isSuccess);
  const settlement = {
    retry: valid.filter(({ leaseMs }) => leaseMs === 0).map(({ receipt }) => ({ receipt, delayMs: 0 })),
    extend: valid.filter(({ leaseMs }) => leaseMs > 0),
    acceptsOldReceipts: true,
  };
  const stale = valid.length === 0 ? [] : await call.queues.settle(queue.storedName, settlement);
  return changes.map((change) => {
    if (!isSuccess(change)) return change;
    if (change.leaseMs === 0 || !stale.includes(change.receipt)) return {};
    const reason = "Message does not exist or is not available for visibility timeout change.";
    return new SqsError(
      "ReceiptHandleIsInvalid",
      `${reason} It was deleted, it has expired, it is a dead letter, or its FIFO group has moved on.`,
    );
  });
};

export const deleteMessage = single(deleteAll);
export const deleteMessageBatch = batch("DeleteMessageBatch", deleteAll);
export const changeMessageVisibility = single(changeAll);
export const changeMessageVisibilityBatch = batch("ChangeMessageVisibilityBatch", changeAll);

function single(settle: Settle): Action {
  return async (call) => {
    singleResult(await settle(call, await queueFor(call, [call.input]), [call.input]));
    return null;
  };
}

function batch(action: string, settle: Settle): Action {
  return async (call) => {
    const entries = readEntries(call.input, action);
    return batchResult(entries, await settle(call, await queueFor(call, entries), entries));
  };
}

/** A receipt with an unknown queue id may mean that the queue was created again through another node. */
async function queueFor(call: Call, entries: readonly Input[]): Promise<Queue> {
  const queue = await call.queue("recent");
  return entries.every((entry) => isReceiptOf(queue, entry.text("ReceiptHandle") ?? "")) ? queue : call.queue("current");
}

function isReceiptOf({ queueId }: Queue, text: string): boolean {
  return parseReceipt(text)?.queueId === queueId;
}

function readReceipt(queue: Queue, entry: Input): string {
  const text = entry.requiredText("ReceiptHandle");
  if (isReceiptOf(queue, text)) return text;
  throw new SqsError("ReceiptHandleIsInvalid", `The input receipt handle "${shown(text)}" is not a valid receipt handle.`);
}

function readTimeoutMs(entry: Input): number {
  const seconds = entry.integer("VisibilityTimeout", 0, VISIBILITY_SECONDS_MAX);
  if (seconds === null) throw missingParameter("VisibilityTimeout");
  return seconds * 1000;
}
