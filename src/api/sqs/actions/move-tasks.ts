/**
 * Message move tasks, which bring dead letters back to their queues. The node that gets the request does the work as a client would: it
 * receives, sends and then deletes, so an interruption loses nothing. It reports its progress in a label of the source queue, where any
 * node can read it.
 *
 * Like any bulk redrive, it skips a child job whose parent has gone on without it. It keeps such messages leased until it ends, so that it
 * reaches those behind them.
 */

import type { NewRecord } from "../../../engine/records/record.ts";
import { sleep } from "../../../lib/clock.ts";
import { isObject, tryParseJson } from "../../../lib/encoding/json-value.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { View } from "../../../metadata/state/view.ts";
import { streamsOf } from "../../../services/cluster/units.ts";
import { isErasedLetter, isErasedRecord } from "../../../services/queues/definitions/erased-letters.ts";
import type { LeasedJob } from "../../../services/queues/definitions/queue-service.ts";
import { parseReceipt } from "../../../services/queues/definitions/receipt.ts";
import {
  copyIdHeader,
  fromDeadLetter,
  movedHeadersOf,
  parentOf,
  sentIdBytesOf,
  originOf as sentOriginOf,
} from "../../../services/queues/definitions/record-headers.ts";
import { formatRef, refPrefixOf, STEPS_VERSION } from "../../../wire/jobs.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { nameInArn } from "../addresses.ts";
import type { Action, Call, Queue } from "../call.ts";
import { headerText, SQS_HEADERS, textHeader } from "../message-record.ts";
import { OUTAGE_MS_MAX, rideOutOutage } from "../outage.ts";
import { invalidParameter, SqsError, toSqsError } from "../wire/errors.ts";
import { placeIdOf } from "./receive.ts";
import { redriveInPlace } from "./redrive-in-place.ts";

const TASK_LABEL_PREFIX = "sqs:move:";
/** Holds the id of the task that was last cancelled. It is apart from the task's label, which only the task writes. */
const CANCEL_LABEL = "sqs:cancelled-move";
const TASKS_KEPT = 10;
const RATE_MAX = 500;
const MESSAGES_PER_STEP_MAX = 100;
const LEASE_MS = 30_000;
/** A running task that has not reported for this long has lost its node. */
const SILENCE_MS_MAX = 2 * OUTAGE_MS_MAX;
const INTERRUPTED = "The node that ran the task has stopped. No message is lost; start another task to move the rest.";

interface Task {
  readonly id: string;
  readonly status: "RUNNING" | "CANCELLING" | "CANCELLED" | "COMPLETED" | "FAILED";
  /** Null moves each message to the queue that it came from. */
  readonly destination: string | null;
  readonly rate: number | null;
  readonly moved: number;
  /** The child jobs that stay, because their parents have gone on without them. */
  readonly skipped?: number;
  /** The messages that were ready at the start. Moving no more than that ends the task even if they keep coming back. */
  readonly total: number;
  readonly startedAtMs: number;
  readonly reportedAtMs: number;
  readonly failure?: string;
}

export const startMessageMoveTask: Action = async (call) => {
  const source = await queueOfArn(call, "SourceArn");
  const destination = call.input.text("DestinationArn") ? await queueOfArn(call, "DestinationArn") : null;
  if (destination !== null && (destination.name === source.name || destination.isFifo !== source.isFifo)) {
    throw invalidParameter("DestinationArn", destination.name, "The destination must be another queue of the same type as the source.");
  }
  const rate = call.input.integer("MaxNumberOfMessagesPerSecond", 1, RATE_MAX);
  requireMove(call, source);
  if (destination !== null) call.grant?.require("append", destination.settings.source);
  const { ready } = await call.queues.describe(source.storedName);
  // If the action is repeated, the task may be stored already.
  const earlier = tasksOf(call, source).filter(({ id }) => id !== call.requestId);
  if (earlier.some(isActive)) {
    throw new SqsError("UnsupportedOperation", "There is already a task running. Only one active task is allowed for each source queue.");
  }
  const nowMs = call.context.clock.nowMs();
  const progress = { status: "RUNNING", moved: 0, total: ready, startedAtMs: nowMs, reportedAtMs: nowMs } as const;
  const task: Task = { id: call.requestId, destination: destination?.name ?? null, rate, ...progress };
  const removed = Object.fromEntries(earlier.slice(TASKS_KEPT - 1).map(({ id }) => [TASK_LABEL_PREFIX + id, null]));
  const detail = destination === null ? "move task" : `move task to ${destination.storedName}`;
  await call.audit([{ act: "redrive_dead_letters", name: source.storedName, detail, jobs: ready }], () =>
    storeLabels(call, source, { ...removed, [TASK_LABEL_PREFIX + task.id]: JSON.stringify(task) }),
  );
  run(call, source, task).catch((error: unknown) => {
    // The queue has been deleted, and its tasks with it.
    if (isPicoError(error, "not_found")) return;
    call.context.log.error("failed to store the result of a message move task", { queue: source.storedName, error });
  });
  return { TaskHandle: handleOf(source, task) };
};

export const listMessageMoveTasks: Action = async (call) => {
  const source = await queueOfArn(call, "SourceArn");
  call.authorize(source, "view");
  const tasks = tasksOf(call, source).slice(0, call.input.integer("MaxResults", 1, TASKS_KEPT) ?? 1);
  return {
    Results: tasks.map((task) => ({
      TaskHandle: task.status === "RUNNING" ? handleOf(source, task) : undefined,
      Status: task.status,
      SourceArn: call.arnOf(source.name),
      DestinationArn: task.destination === null ? undefined : call.arnOf(task.destination),
      MaxNumberOfMessagesPerSecond: task.rate ?? undefined,
      ApproximateNumberOfMessagesMoved: task.moved,
      ApproximateNumberOfMessagesToMove: task.total,
      FailureReason: task.failure ?? describeSkipped(task),
      StartedTimestamp: task.startedAtMs,
    })),
  };
};

export const cancelMessageMoveTask: Action = async (call) => {
  const [name = "", id] = call.input.requiredText("TaskHandle").split(":", 2);
  const source = await call.findQueue(name);
  requireMove(call, source);
  if (source === null) throw noSuchResource("SourceArn");
  const task = tasksOf(call, source).find((each) => each.id === id);
  if (task === undefined) throw new SqsError("ResourceNotFoundException", "Task does not exist.");
  if (!isActive(task)) throw new SqsError("ResourceNotFoundException", `The task is no longer running: its status is ${task.status}.`);
  await call.audit([{ act: "cancel_redrive", name: source.storedName }], () => storeLabels(call, source, { [CANCEL_LABEL]: task.id }));
  return { ApproximateNumberOfMessagesMoved: task.moved };
};

/** A token that may move messages need not be allowed to change the queue's settings. */
async function storeLabels({ context, exchange }: Call, source: Queue, labels: Record<string, string | null>): Promise<void> {
  await context.queues.forClient(exchange.request.signal).update(source.storedName, { labels });
}

function requireMove(call: Call, source: Queue | null): void {
  if (source === null) call.grant?.requireAll(["read", "append"]);
  else call.authorize(source, "redrive");
}

async function queueOfArn(call: Call, parameter: string): Promise<Queue> {
  const arn = call.input.requiredText(parameter);
  const name = nameInArn(arn);
  if (name === null) throw invalidParameter(parameter, arn, "It must be the ARN of a queue.");
  const queue = await call.findQueue(name);
  if (queue !== null) return queue;
  throw noSuchResource(parameter);
}

function noSuchResource(parameter: string): SqsError {
  return new SqsError("ResourceNotFoundException", `The resource that you specified for the ${parameter} parameter doesn't exist.`);
}

function handleOf({ name }: Queue, { id }: Task): string {
  return `${name}:${id}`;
}

/** SQS has no other field for a remark. */
function describeSkipped({ skipped = 0 }: Task): string | undefined {
  return skipped === 0
    ? undefined
    : `Skipped jobs, whose ids newer jobs have taken, or whose parents may have gone on without them: ${skipped}. Run one with pico queue retry.`;
}

function isActive({ status }: Task): boolean {
  return status === "RUNNING" || status === "CANCELLING";
}

/** Newest first. */
function tasksOf({ context }: Call, { settings: { labels } }: Queue): Task[] {
  const stored = Object.entries(labels).flatMap(([name, text]) => (name.startsWith(TASK_LABEL_PREFIX) ? [tryParseJson(text)] : []));
  const tasks = (stored.filter(isObject) as unknown as Task[]).map((task): Task => {
    if (task.status !== "RUNNING") return task;
    if (context.clock.nowMs() - task.reportedAtMs > SILENCE_MS_MAX) return { ...task, status: "FAILED", failure: INTERRUPTED };
    return labels[CANCEL_LABEL] === task.id ? { ...task, status: "CANCELLING" } : task;
  });
  return tasks.sort((left, right) => right.startedAtMs - left.startedAtMs);
}

async function run(call: Call, source: Queue, started: Task): Promise<void> {
  const { context } = call;
  const { clock, stopping } = context;
  let task = started;
  const skippedReceipts = new Map<string, string>();
  while (task.status === "RUNNING" && !stopping.aborted) {
    const stepStartedMs = clock.monotonicMs();
    const max = Math.min(MESSAGES_PER_STEP_MAX, task.rate ?? RATE_MAX, task.total - task.moved - skippedReceipts.size);
    let count = 0;
    try {
      // Also ends the task if the queue was deleted and created again, because the new one has no label of it.
      const { labels } = (await rideOutOutage(context, () => context.queues.info(source.storedName))).settings;
      if (labels[TASK_LABEL_PREFIX + task.id] === undefined) return;
      const isCancelled = labels[CANCEL_LABEL] === task.id;
      const { moved, skipped } = isCancelled || max === 0 ? { moved: 0, skipped: [] } : await moveSome(call, source, task.destination, max);
      count = moved;
      // A message whose lease has ended comes again.
      for (const message of skipped) skippedReceipts.set(placeIdOf(message), message.receipt);
      task = { ...task, moved: task.moved + moved, ...(skippedReceipts.size > 0 && { skipped: skippedReceipts.size }) };
      const isDone = moved + skipped.length === 0 || task.moved + skippedReceipts.size === task.total;
      if (isDone) task = { ...task, status: isCancelled ? "CANCELLED" : "COMPLETED" };
    } catch (error) {
      task = { ...task, status: "FAILED", failure: stopping.aborted ? INTERRUPTED : toSqsError(error).message };
    }
    if (task.status !== "RUNNING") await release(call, source, [...skippedReceipts.values()]);
    const labels = { [TASK_LABEL_PREFIX + task.id]: JSON.stringify({ ...task, reportedAtMs: clock.nowMs() }) };
    await rideOutOutage(context, () => context.queues.update(source.storedName, { labels }));
    if (task.rate !== null) await sleep(clock, stepStartedMs + (count * 1000) / task.rate - clock.monotonicMs(), stopping);
  }
}

async function release({ context, detachedQueues }: Call, source: Queue, receipts: readonly string[]): Promise<void> {
  for (let at = 0; at < receipts.length; at += MESSAGES_PER_STEP_MAX) {
    const settlement = { release: receipts.slice(at, at + MESSAGES_PER_STEP_MAX) };
    await rideOutOutage(context, () => detachedQueues.settle(source.storedName, settlement));
  }
}

/** Returns the number of messages moved, and those that it has skipped, which are still leased. */
async function moveSome(
  call: Call,
  source: Queue,
  destination: string | null,
  max: number,
): Promise<{ moved: number; skipped: LeasedJob[] }> {
  const { context, detachedQueues: queues, grant } = call;
  grant?.checkValid();
  // A move runs no handler, so it may take a job with any steps.
  const request = { max, waitMs: 0, leaseMs: LEASE_MS, keyRuns: true, stepsVersion: STEPS_VERSION };
  const { messages } = await rideOutOutage(context, () => queues.receive(source.storedName, request, context.stopping));
  // A receive that the stop has ended returns nothing, which does not mean that the queue is empty.
  if (messages.length === 0) context.stopping.throwIfAborted();
  const skipped: LeasedJob[] = [];
  try {
    for (const [name, ofQueue] of Map.groupBy(messages, (message) => destination ?? originOf(call, message))) {
      skipped.push(...(await findAbandoned(call, call.storedName(name), ofQueue)));
      const group = ofQueue.filter((message) => !skipped.includes(message));
      if (group.length === 0) continue;
      const toCopy = await redriveInPlace(call, call.storedName(name), group);
      await rideOutOutage(context, async () => {
        // A message that is being erased is only deleted, because its copy would outlast the erasure.
        const copies = toCopy.filter((message) => !isBeingErased(context.metadata.view, source, message)).map(toNewRecord);
        if (copies.length > 0) await call.sendCopies(call.storedName(name), copies);
      });
      const ack = group.map(({ receipt }) => receipt);
      await rideOutOutage(context, () => queues.settle(source.storedName, { ack, acceptsOldReceipts: true }));
    }
  } catch (error) {
    await release(
      call,
      source,
      messages.map(({ receipt }) => receipt),
    );
    throw error;
  }
  return { moved: messages.length - skipped.length, skipped };
}

/** Whether the message is being erased from the queue in which it has died, or from the one that has it now. */
function isBeingErased(view: View, { settings }: Queue, { record, segmentId }: LeasedJob): boolean {
  const stream = streamsOf(view, settings.source).find(({ segment }) => (segment?.segmentId ?? null) === segmentId);
  return isErasedLetter(view, record) || (stream !== undefined && isErasedRecord(view, stream.streamId, record));
}

/** Only a move back into the queue in which a job has died runs it again. The token need not be allowed to view that queue. */
async function findAbandoned({ context }: Call, destination: string, messages: readonly LeasedJob[]): Promise<LeasedJob[]> {
  const candidates = messages.filter(({ record }) => {
    // The destination decides whether the id counts.
    const mayBeAbandoned = parentOf(record) !== null || sentIdBytesOf(record) !== null;
    return mayBeAbandoned && headerText(record, DEAD_LETTER_HEADERS.queue) === destination;
  });
  if (candidates.length === 0) return [];
  const refOf = ({ record }: LeasedJob): string => formatRef(refPrefixOf(destination), sentOriginOf(fromDeadLetter(record)));
  const abandoned = await rideOutOutage(context, () => context.queues.jobs(destination).findAbandoned(candidates.map(refOf)));
  return candidates.filter((message) => abandoned.includes(refOf(message)));
}

function originOf(call: Call, { record }: LeasedJob): string {
  const origin = call.shownName(headerText(record, DEAD_LETTER_HEADERS.queue) ?? "");
  if (origin !== null) return origin;
  throw new SqsError("InvalidParameterValue", "CouldNotDetermineMessageSource: a message is not a dead letter. Give a DestinationArn.");
}

/** As in SQS, the moved message is a new one. Its id follows from its place, so the destination drops a second copy. */
function toNewRecord(message: LeasedJob): NewRecord {
  const { key, body, isReference, eventTimeMs } = message.record;
  if (isReference) throw new SqsError("UnsupportedOperation", "A message is a payload, which only pico queue redrive can bring back.");
  const copyId = copyIdHeader(parseReceipt(message.receipt)?.streamId ?? 0, message.record);
  const kept = movedHeadersOf(message.record).filter(({ name }) => name !== SQS_HEADERS.id);
  return { key, body, eventTimeMs, headers: [...kept, textHeader(SQS_HEADERS.id, placeIdOf(message)), copyId] };
}
