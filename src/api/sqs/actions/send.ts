/** `SendMessage` and its batch. All valid entries are stored by one append. */
import { hash } from "node:crypto";
import type { NewRecord } from "../../../engine/records/record.ts";
import { JOB_HEADERS, PRIORITY_RANGE, parsePriority } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import type { Action, Call, Queue, RecentSend } from "../call.ts";
import { type Attribute, md5OfAttributes, readAttributes, sizeOfAttributes } from "../message-attributes.ts";
import { type MessageContent, SQS_HEADERS, textOf, toRecord } from "../message-record.ts";
import { attributeOf, DELAY_SECONDS_MAX, MESSAGE_BYTES_MAX } from "../queue-attributes.ts";
import { uuidOf } from "../uuid.ts";
import { invalidParameter, missingParameter, SqsError, type SqsErrorType, shown } from "../wire/errors.ts";
import type { Input } from "../wire/input.ts";
import { FORBIDDEN_CHARACTER } from "../wire/protocol.ts";
import { batchResult, isSuccess, type Outcome, outcomeOf, readEntries, singleResult } from "./batch.ts";

const WRONG_QUEUE_TYPE = "The request include parameter that is not valid for this queue type.";
const TRACE_ATTRIBUTE = "AWSTraceHeader";
const TRACE_BYTES_MAX = 4096;

interface NewMessage extends MessageContent {
  readonly id: string;
  readonly sizeBytes: number;
  readonly delaySeconds: number | null;
  readonly deduplicationId: string | null;
  readonly priority: number;
  readonly systemAttributes: readonly Attribute[];
}

export const sendMessage: Action = async (call) => {
  const queue = await call.queue("recent");
  checkFifoParameters(queue, call.input, "MissingParameter");
  return singleResult(await send(call, queue, [readMessage(call, queue, call.input, 0)]));
};

export const sendMessageBatch: Action = async (call) => {
  const queue = await call.queue("recent");
  const entries = readEntries(call.input, "SendMessageBatch");
  for (const entry of entries) checkFifoParameters(queue, entry, "InvalidParameterValue");
  const messages = entries.map((entry, at) => outcomeOf(() => readMessage(call, queue, entry, at)));
  const sizeBytes = messages.filter(isSuccess).reduce((sum, message) => sum + message.sizeBytes, 0);
  if (sizeBytes > MESSAGE_BYTES_MAX) {
    throw new SqsError(
      "BatchRequestTooLong",
      `Batch requests cannot be longer than ${MESSAGE_BYTES_MAX} bytes. You have sent ${sizeBytes} bytes.`,
    );
  }
  return batchResult(entries, await send(call, queue, messages));
};

/** Offsets are padded, so that sequence numbers have SQS's twenty digits and also sort as text. */
export function sequenceNumberOf(offset: number): string {
  return `1${String(offset).padStart(19, "0")}`;
}

async function send(call: Call, queue: Queue, given: readonly Outcome<NewMessage>[]): Promise<Outcome[]> {
  const bytesMax = Number(attributeOf(queue, "MaximumMessageSize"));
  const messages = given.map((message) => (isSuccess(message) && message.sizeBytes > bytesMax ? tooLong(bytesMax) : message));
  const nowMs = Math.floor(call.context.metadata.databaseNowMs());
  const records = messages.filter(isSuccess).map((message) => recordOf(queue, message, traceOf(call), nowMs));
  let offset = records.length === 0 ? 0 : await call.send(queue, records);
  return messages.map((message) => {
    if (!isSuccess(message)) return message;
    const original = queue.isFifo ? originalOf(call, queue, message, { id: message.id, offset: offset++, sentAtMs: nowMs }) : null;
    return {
      MessageId: original?.id ?? message.id,
      MD5OfMessageBody: hash("md5", message.body),
      MD5OfMessageAttributes: md5OfAttributes(message.attributes),
      MD5OfMessageSystemAttributes: md5OfAttributes(message.systemAttributes),
      SequenceNumber: original === null ? undefined : sequenceNumberOf(original.offset),
    };
  });
}

/**
 * Returns the send that `sent` duplicates, or else `sent`. The queue drops a duplicate only when it reads it, so this knows just the
 * originals that went through this node. That covers the retries of a client.
 */
function originalOf({ context: { recentSends } }: Call, queue: Queue, message: NewMessage, sent: RecentSend): RecentSend {
  const key = `${queue.queueId} ${deduplicationKeyOf(queue, message)}`;
  const earlier = recentSends.get(key);
  if (earlier !== undefined && sent.sentAtMs - earlier.sentAtMs < queue.settings.deduplicationMs) return earlier;
  recentSends.set(key, sent);
  return sent;
}

export function forgetSends({ context: { recentSends } }: Call, { queueId }: Queue): void {
  for (const [key] of recentSends.entries()) if (key.startsWith(`${queueId} `)) recentSends.delete(key);
}

function deduplicationKeyOf(queue: Queue, { groupId, deduplicationId }: NewMessage): string | null {
  const isPerGroup = deduplicationId !== null && attributeOf(queue, "DeduplicationScope") === "messageGroup";
  return isPerGroup ? `${groupId} ${deduplicationId}` : deduplicationId;
}

function tooLong(bytesMax: number): SqsError {
  return new SqsError(
    "InvalidParameterValue",
    `One or more parameters are invalid. Reason: Message must be shorter than ${bytesMax} bytes.`,
  );
}

/** Tracing libraries pass their context in this request header. It applies to the messages that have no trace attribute. */
function traceOf({ exchange }: Call): string | null {
  const trace = exchange.headers["x-amzn-trace-id"] ?? "";
  return trace !== "" && trace.length <= TRACE_BYTES_MAX ? trace : null;
}

function recordOf(queue: Queue, message: NewMessage, requestTrace: string | null, nowMs: number): NewRecord {
  const { id, deduplicationId, delaySeconds, priority, systemAttributes } = message;
  // A delay of 0 overrides that of the queue. It is stored as the earliest time, so that clocks cannot delay the message.
  const deliverAtMs = delaySeconds === 0 ? 0 : nowMs + (delaySeconds ?? 0) * 1000;
  const hasOwnDelay = delaySeconds !== null && (delaySeconds > 0 || queue.settings.delayMs > 0);
  return toRecord(message, {
    [SQS_HEADERS.id]: id,
    [SQS_HEADERS.deduplicationId]: deduplicationId,
    [SQS_HEADERS.trace]: textOf(systemAttributes[0]?.value ?? null) ?? requestTrace,
    [MESSAGE_HEADERS.messageId]: deduplicationKeyOf(queue, message),
    [MESSAGE_HEADERS.deliverAt]: hasOwnDelay ? String(deliverAtMs) : null,
    [JOB_HEADERS.priority]: priority === 0 ? null : String(priority),
  });
}

/**
 * These mistakes fail a whole batch, since storing only its other entries would break their order. For a missing group id, SQS has one
 * error in a single send and another in a batch.
 */
function checkFifoParameters(queue: Queue, input: Input, missingGroupError: SqsErrorType): void {
  if (!queue.isFifo) return;
  if (input.text("MessageGroupId") === null) throw missingParameter("MessageGroupId", missingGroupError);
  if (input.text("MessageDeduplicationId") === null && attributeOf(queue, "ContentBasedDeduplication") !== "true") {
    const message = "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly";
    throw new SqsError("InvalidParameterValue", message);
  }
}

function readMessage({ requestId }: Call, { isFifo, settings }: Queue, input: Input, position: number): NewMessage {
  const text = input.requiredText("MessageBody");
  const forbidden = FORBIDDEN_CHARACTER.exec(text)?.[0].charCodeAt(0);
  if (forbidden !== undefined) {
    const allowed = "#x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF";
    const found = `Invalid binary character '#x${forbidden.toString(16).toUpperCase()}' was found in the message body`;
    throw new SqsError("InvalidMessageContents", `${found}, the set of allowed characters is ${allowed}`);
  }
  const body = Buffer.from(text);
  const attributes = readAttributes(input.structureMap("MessageAttributes"));
  const delaySeconds = input.integer("DelaySeconds", 0, DELAY_SECONDS_MAX);
  if (isFifo && delaySeconds !== null && delaySeconds > 0) throw invalidParameter("DelaySeconds", delaySeconds, WRONG_QUEUE_TYPE);
  const deduplicationId = readToken(input, "MessageDeduplicationId");
  if (!isFifo && deduplicationId !== null) throw invalidParameter("MessageDeduplicationId", deduplicationId, WRONG_QUEUE_TYPE);
  return {
    // If the action is repeated and stores the message twice, both copies have the same id.
    id: uuidOf(requestId + position),
    body,
    attributes,
    sizeBytes: body.length + sizeOfAttributes(attributes),
    groupId: readToken(input, "MessageGroupId"),
    delaySeconds: isFifo ? null : delaySeconds,
    deduplicationId: isFifo ? (deduplicationId ?? hash("sha256", body)) : null,
    // In any other queue, an attribute of that name is the application's own, and may have any value.
    priority: settings.fair ? readPriority(attributes) : 0,
    systemAttributes: readSystemAttributes(input),
  };
}

function readPriority(attributes: readonly Attribute[]): number {
  const attribute = attributes.find(({ name }) => name === JOB_HEADERS.priority);
  if (attribute === undefined) return 0;
  const text = Buffer.from(attribute.value).toString();
  const priority = parsePriority(text);
  if (priority === null) throw invalidParameter(JOB_HEADERS.priority, text, `In a fair queue, it must be ${PRIORITY_RANGE}.`);
  return priority;
}

export function readToken(input: Input, name: string): string | null {
  const text = input.text(name);
  if (text === null || /^[!-~]{1,128}$/.test(text)) return text;
  throw invalidParameter(name, text, `${name} can only include alphanumeric and punctuation characters. 1 to 128 in length.`);
}

function readSystemAttributes(input: Input): Attribute[] {
  const attributes = readAttributes(input.structureMap("MessageSystemAttributes"));
  const wrong = attributes.find(({ name, type, value }) => name !== TRACE_ATTRIBUTE || type !== "String" || value.length > TRACE_BYTES_MAX);
  if (wrong === undefined) return attributes;
  const rule = `The only one is ${TRACE_ATTRIBUTE}, a String of at most ${TRACE_BYTES_MAX} bytes.`;
  throw new SqsError("InvalidParameterValue", `The message system attribute '${shown(wrong.name)}' is invalid. ${rule}`);
}
