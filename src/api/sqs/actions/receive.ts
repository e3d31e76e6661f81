/** `ReceiveMessage`. The visibility timeout is a lease, and the receipt handle is its receipt. */

import { hash } from "node:crypto";
import { SUBJECT_HEADER } from "../../../domain/auth/subject-header.ts";
import type { LeasedJob, ReceiveRequest } from "../../../services/queues/definitions/queue-service.ts";
import { parseReceipt } from "../../../services/queues/definitions/receipt.ts";
import { sizeOf } from "../../../services/topics/segments/merge-runs.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { receiveUntilInterrupted } from "../../http/live/interrupted-receive.ts";
import { budgetOf, sentCheckOf } from "../../http/server/response-budget.ts";
import { ACCOUNT_ID } from "../addresses.ts";
import type { Action, Call, Queue } from "../call.ts";
import { md5OfAttributes, showAttributes } from "../message-attributes.ts";
import { fromRecord, headerText, SQS_HEADERS, textOf } from "../message-record.ts";
import { attributeOf, VISIBILITY_SECONDS_MAX, WAIT_SECONDS_MAX } from "../queue-attributes.ts";
import { uuidOf } from "../uuid.ts";
import { SqsError } from "../wire/errors.ts";
import { parseInteger } from "../wire/input.ts";
import type { Output } from "../wire/protocol.ts";
import { BATCH_ENTRIES_MAX, isEntryId } from "./batch.ts";
import { readToken, sequenceNumberOf } from "./send.ts";

const COUNT_RULE = `Must be between 1 and ${BATCH_ENTRIES_MAX}, if provided.`;
const WAIT_RULE = `Must be >= 0 and <= ${WAIT_SECONDS_MAX}, if provided.`;

export const receiveMessage: Action = async (call) => {
  const { input } = call;
  const queue = await call.queue("recent");
  const max = input.integer("MaxNumberOfMessages", 1, BATCH_ENTRIES_MAX, COUNT_RULE) ?? 1;
  const waitSeconds =
    input.integer("WaitTimeSeconds", 0, WAIT_SECONDS_MAX, WAIT_RULE) ?? Number(attributeOf(queue, "ReceiveMessageWaitTimeSeconds"));
  const visibilitySeconds = input.integer("VisibilityTimeout", 0, VISIBILITY_SECONDS_MAX);
  const systemNames = [...input.texts("AttributeNames"), ...input.texts("MessageSystemAttributeNames")];
  const patterns = input.texts("MessageAttributeNames");
  const sqsAttemptId = queue.isFifo ? readToken(input, "ReceiveRequestAttemptId") : null;
  const request = {
    max,
    // The wait counts from the request, even if the action is repeated.
    waitMs: Math.max(0, Math.ceil(call.startedMs + waitSeconds * 1000 - call.context.clock.monotonicMs())),
    leaseMs: visibilitySeconds === null ? null : visibilitySeconds * 1000,
    keyRuns: queue.isFifo,
    isSqs: true,
    ...(sqsAttemptId !== null && { sqsAttemptId }),
  };
  // A stopping node ends its receives without messages, and begins no more.
  if (call.context.stopping.aborted) return {};
  const messages = await poll(call, queue, request);
  call.grant?.checkValid();
  if (messages.length === 0) return {};
  const sizeBytes = messages.reduce((sum, { record }) => sum + sizeOf(record), 0);
  try {
    budgetOf(call.exchange).reserveUntil(sizeBytes, sentCheckOf(call.exchange));
  } catch (error) {
    // The listener repeats the receive, which must not cost the messages an attempt.
    await call.queues.settle(queue.storedName, { release: messages.map(({ receipt }) => receipt) });
    throw error;
  }
  call.grant?.account.charge("read", sizeBytes);
  const ids = idsOf(messages);
  return { Messages: messages.map((message, at) => ({ MessageId: ids[at], ...showMessage(call, queue, message, systemNames, patterns) })) };
};

/**
 * Clients such as `sqs-consumer` name the entries of a batch by these ids, and one that is repeated or invalid would fail the whole batch
 * at every delivery. A send that was repeated during a failover stores its id twice, and other protocols can store any.
 */
function idsOf(messages: readonly LeasedJob[]): string[] {
  const ids: string[] = [];
  for (const message of messages) {
    const stored = headerText(message.record, SQS_HEADERS.id) ?? "";
    ids.push(isEntryId(stored) && !ids.includes(stored) ? stored : placeIdOf(message));
  }
  return ids;
}

/**
 * A wait counts as a live read. Without room for one, the request still gets the messages that are ready. If there are none, it is throttled:
 * SDKs back off after that error, whereas a consumer would follow an empty response with its next request at once.
 */
async function poll(call: Call, { storedName }: Queue, request: ReceiveRequest): Promise<readonly LeasedJob[]> {
  const { exchange, context, grant } = call;
  const receive = async (waitMs: number, signal: AbortSignal): Promise<readonly LeasedJob[]> =>
    (await receiveUntilInterrupted({ queues: call.queues, stopping: context.stopping }, storedName, { ...request, waitMs }, signal))
      .messages;
  const look = (): Promise<readonly LeasedJob[]> => whileWanted(call, (signal) => receive(0, signal));
  if (request.waitMs === 0) return look();
  const rejection = context.liveReads.capacityRejection(grant);
  // Each receive is woken by messages of its own, so it does not wait in a line with the queue's other consumers.
  if (rejection === null) return context.liveReads.wait(exchange.request.signal, (signal) => receive(request.waitMs, signal), grant, null);
  const messages = await look();
  if (messages.length === 0) throw new SqsError("RequestThrottled", rejection.message);
  return messages;
}

/** The signal aborts if the client leaves, its token ends or the node stops. */
async function whileWanted<Result>({ exchange, context, grant }: Call, run: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
  const wanted = new AbortController();
  const end = (): void => wanted.abort();
  const signals = [exchange.request.signal, context.stopping];
  for (const signal of signals) {
    if (signal.aborted) end();
    signal.addEventListener("abort", end);
  }
  const unwatch = grant?.watch(end);
  try {
    return await run(wanted.signal);
  } finally {
    unwatch?.();
    for (const signal of signals) signal.removeEventListener("abort", end);
  }
}

function showMessage(call: Call, queue: Queue, message: LeasedJob, systemNames: readonly string[], patterns: readonly string[]): Output {
  const { body, attributes: all } = fromRecord(message.record);
  const attributes = all.filter(({ name }) => patterns.some((pattern) => matches(pattern, name)));
  const system = systemNames.length === 0 ? [] : Object.entries(systemAttributesOf(call, queue, message));
  const selected = system.filter(([name, value]) => value !== null && (systemNames.includes("All") || systemNames.includes(name)));
  return {
    ReceiptHandle: message.receipt,
    MD5OfBody: hash("md5", body),
    Body: body,
    Attributes: selected.length === 0 ? undefined : Object.fromEntries(selected.map(([name, value]) => [name, String(value)])),
    MD5OfMessageAttributes: md5OfAttributes(attributes),
    MessageAttributes: showAttributes(attributes),
  };
}

/** Returns an id that follows from where the message is stored, so it is the same in every delivery. */
export function placeIdOf({ receipt, record }: LeasedJob): string {
  return uuidOf(`${parseReceipt(receipt)?.streamId} ${record.offset} ${record.timestampMs}`);
}

function matches(pattern: string, name: string): boolean {
  if (pattern === "All" || pattern === "*" || pattern === name) return true;
  return pattern.endsWith(".*") && name.startsWith(pattern.slice(0, -2));
}

/** A dead letter keeps its receive count and, unless the queue is FIFO, the time when it was first sent. */
function systemAttributesOf(call: Call, { isFifo }: Queue, message: LeasedJob): Record<string, string | number | null> {
  const { record, attempt, firstReceivedAtMs } = message;
  const origin = call.shownName(headerText(record, DEAD_LETTER_HEADERS.queue) ?? "");
  const numberIn = (header: string): number | null => parseInteger(headerText(record, header) ?? "");
  return {
    SenderId: headerText(record, SUBJECT_HEADER) ?? ACCOUNT_ID,
    SentTimestamp: (isFifo ? null : numberIn(DEAD_LETTER_HEADERS.timestamp)) ?? record.timestampMs,
    ApproximateReceiveCount: (numberIn(DEAD_LETTER_HEADERS.attempts) ?? 0) + attempt,
    ApproximateFirstReceiveTimestamp: firstReceivedAtMs,
    SequenceNumber: isFifo ? sequenceNumberOf(record.offset) : null,
    MessageDeduplicationId: headerText(record, SQS_HEADERS.deduplicationId),
    MessageGroupId: textOf(record.key),
    AWSTraceHeader: headerText(record, SQS_HEADERS.trace),
    DeadLetterQueueSourceArn: origin === null ? null : call.arnOf(origin),
  };
}
