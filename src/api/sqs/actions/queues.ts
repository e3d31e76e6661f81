/** The actions that create, describe, change and delete a queue. */

import { isPicoError, unavailable } from "../../../lib/errors.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { actsOfChange } from "../../../services/audit/acts.ts";
import { streamsOf } from "../../../services/cluster/units.ts";
import { QUEUE_RETENTION_OPTION, queueRetentionMsOf } from "../../../services/queues/definitions/source-retention.ts";
import { type ChangeEffects, NO_EFFECTS } from "../../../services/streams/protection.ts";
import { CHANGE_PERMISSIONS } from "../../../services/streams/settings-rights.ts";
import { FIFO_SUFFIX, isQueueName } from "../addresses.ts";
import type { Action, Call, Queue } from "../call.ts";
import {
  type AttributeChange,
  attributeOf,
  hasAttribute,
  isStoredAttribute,
  RETENTION_SECONDS_DEFAULT,
  readQueueAttributes,
  showQueueAttributes,
  unknownAttribute,
} from "../queue-attributes.ts";
import { missingParameter, SqsError } from "../wire/errors.ts";
import { forgetSends } from "./send.ts";
import { labelsOfTags } from "./tags.ts";

const RETENTION = "MessageRetentionPeriod";
/** A create that is repeated within this time may be the retry of one that failed before it had set the retention. */
const CREATE_RETRY_MS = 60_000;

/** By the attribute that reports each. */
const COUNTS = {
  ApproximateNumberOfMessages: "ready",
  ApproximateNumberOfMessagesNotVisible: "leased",
  ApproximateNumberOfMessagesDelayed: "delayed",
} as const;

export const createQueue: Action = async (call) => {
  const name = call.input.text("QueueName") ?? "";
  const given = call.input.textMap("Attributes");
  const isFifo = given.get("FifoQueue")?.toLowerCase() === "true";
  const existing = await call.findQueue(name);
  // As for any other attribute, a request need not repeat that an existing queue is FIFO.
  if (existing === null || given.has("FifoQueue")) checkName(name, isFifo);
  const change = await readQueueAttributes(call, existing ?? { name, isFifo }, given);
  const queue = existing ?? (await create(call, name, isFifo, change));
  const current = showQueueAttributes(call, queue);
  const [different] = [...change.values].find(([attribute, value]) => (current.get(attribute) ?? "") !== value) ?? [];
  if (different !== undefined) {
    throw new SqsError("QueueNameExists", `A queue already exists with the same name and a different value for attribute ${different}`);
  }
  const isRecent = call.context.clock.nowMs() - queue.createdAtMs < CREATE_RETRY_MS;
  if (existing === null || (isRecent && mayChangeSource(call, queue))) await applyRetention(call, queue);
  return { QueueUrl: call.urlOf(name) };
};

/** A repeated create sets the retention that an interrupted one has left out. That changes a source which exists, so it needs the same rights. */
function mayChangeSource({ grant }: Call, queue: Queue): boolean {
  return grant?.allowsAll(CHANGE_PERMISSIONS, queue.settings.source) ?? true;
}

function checkName(name: string, isFifo: boolean): void {
  if (isQueueName(name) && name.endsWith(FIFO_SUFFIX) === isFifo) return;
  const message = isFifo
    ? "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, must end with .fifo suffix and be 1 to 80 in length."
    : "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length";
  throw new SqsError("InvalidParameterValue", message);
}

/** SQS has no limit on attempts without a redrive policy. The backoff keeps its default, because only native workers meet it. */
async function create(call: Call, name: string, isFifo: boolean, { settings }: AttributeChange): Promise<Queue> {
  const defaults = await readQueueAttributes(call, { name, isFifo }, new Map([[RETENTION, String(RETENTION_SECONDS_DEFAULT)]]));
  const tags = new Map([...call.input.textMap("tags"), ...call.input.textMap("Tags")]);
  const labels = { ...defaults.settings.labels, ...settings.labels, ...labelsOfTags(name, tags, []) };
  try {
    await call.queues.create(call.storedName(name), { attemptsMax: null, ordered: isFifo, ...settings, labels });
  } catch (error) {
    if (isPicoError(error, "conflict") && error.details.what === "source") {
      const problem = `A stream with the name ${name} already has records, which would become messages.`;
      throw new SqsError("InvalidParameterValue", `${problem} Choose another name, or create the queue with pico queue create --source.`);
    }
    // If another request has just created the queue, the caller compares the attributes.
    if (!isPicoError(error, "conflict") || (await call.findQueue(name)) === null) throw error;
  }
  return call.queueNamed(name);
}

/** A stream that the queue did not create, or does not trim, has other readers. The retention period never removes its records. */
function ownsSource({ hasCreatedSource, settings }: Queue): boolean {
  return hasCreatedSource && settings.trim;
}

/** Throws if the queue is protected and the period is shorter. It comes before any attribute is stored. */
async function reviewRetention({ context }: Call, queue: Queue, seconds: string | undefined): Promise<ChangeEffects> {
  if (seconds === undefined || !ownsSource(queue)) return NO_EFFECTS;
  return context.topics.reviewChange(queue.settings.source, { retention: { ms: Number(seconds) * 1000 } });
}

async function applyRetention({ context: { topics, metadata }, detachedQueues }: Call, queue: Queue): Promise<void> {
  const { source } = queue.settings;
  if (!ownsSource(queue) || !hasAttribute(queue, RETENTION)) return;
  // A create that was interrupted, or is still running, has not made the stream yet.
  if (streamsOf(metadata.view, source).length === 0) await detachedQueues.create(queue.storedName, {});
  const [stream] = streamsOf(metadata.view, source);
  if (stream === undefined) throw unavailable(`the stream ${source} of the queue was not found`);
  const ms = Number(attributeOf(queue, RETENTION)) * 1000;
  if (stream.settings.retention?.ms === ms) return;
  // A node of 0.11.0 would change the retention without the option.
  const options = { [QUEUE_RETENTION_OPTION]: supports(metadata.view, "queueRecord10") ? ms : null };
  await topics.setOptions(source, { options, retention: { ms } });
}

/** Call it before the attribute changes. In a source of 0.11.0, only the attribute tells which retention is the queue's own. */
async function recordOwnRetention({ context: { topics, metadata } }: Call, { settings, hasCreatedSource }: Queue): Promise<void> {
  const [stream] = streamsOf(metadata.view, settings.source);
  if (stream === undefined || !hasCreatedSource || !supports(metadata.view, "queueRecord10")) return;
  if (stream.settings.options?.[QUEUE_RETENTION_OPTION] !== undefined) return;
  await topics.setOptions(settings.source, { options: { [QUEUE_RETENTION_OPTION]: queueRetentionMsOf(stream, settings) }, retention: {} });
}

export const getQueueUrl: Action = async (call) => {
  const { name } = await call.queueNamed(call.input.requiredText("QueueName"));
  return { QueueUrl: call.urlOf(name) };
};

export const getQueueAttributes: Action = async (call) => {
  const queue = await call.queue();
  call.authorize(queue, "view");
  const names = call.input.texts("AttributeNames");
  const isWanted = (name: string): boolean => names.includes(name) || names.includes("All");
  const attributes = showQueueAttributes(call, queue)
    .set("QueueArn", call.arnOf(queue.name))
    .set("CreatedTimestamp", String(Math.floor(queue.createdAtMs / 1000)))
    .set("LastModifiedTimestamp", String(Math.floor(queue.updatedAtMs / 1000)));
  if (Object.keys(COUNTS).some(isWanted)) {
    const counts = await call.queues.describe(queue.storedName);
    for (const [name, count] of Object.entries(COUNTS)) attributes.set(name, String(counts[count]));
  }
  const unknown = names.find((name) => name !== "All" && !attributes.has(name) && !isStoredAttribute(name));
  if (unknown !== undefined) throw unknownAttribute(unknown);
  const wanted = [...attributes].filter(([name]) => isWanted(name));
  return { Attributes: wanted.length === 0 ? undefined : Object.fromEntries(wanted) };
};

export const setQueueAttributes: Action = async (call) => {
  const queue = await call.queue();
  const given = call.input.textMap("Attributes");
  if (given.size === 0) throw missingParameter("Attributes");
  const { settings, values } = await readQueueAttributes(call, queue, given);
  if (values.has(RETENTION)) {
    call.grant?.requireAll(CHANGE_PERMISSIONS, [{ exact: queue.settings.source }]);
  }
  const effects = await reviewRetention(call, queue, values.get(RETENTION));
  if (values.has(RETENTION)) await recordOwnRetention(call, queue);
  const changed = await call.queues.update(queue.storedName, settings).finally(() => call.forget(queue));
  if (!values.has(RETENTION)) return null;
  await call.audit(actsOfChange(queue.settings.source, effects), () => applyRetention(call, { ...queue, ...changed }));
  return null;
};

export const purgeQueue: Action = async (call) => {
  const queue = await call.queue();
  const discard = () => call.queues.purge(queue.storedName, "messages");
  const act = { act: "purge_queue", name: queue.storedName } as const;
  await call.audit([act], discard, (jobs) => [{ ...act, jobs }]);
  forgetSends(call, queue);
  return null;
};

export const deleteQueue: Action = async (call) => {
  const queue = await call.queue();
  await call.queues.delete(queue.storedName).finally(() => call.forget(queue));
  return null;
};
