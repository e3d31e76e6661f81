/**
 * Constructs the objects that handle one queue's dead letters, and defines their background tasks (`core/task.ts`) and calls.
 *
 * A call is a request that any node sends to the node that runs the queue (`core/calls.ts`). The string in its definition is its name
 * between nodes. That name is permanent, so it may differ from the name in the code.
 */
import type { NewRecord } from "../../../engine/records/record.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { CallKinds, QueueRequests } from "../core/calls.ts";
import type { OtherQueues, QueueContext, StreamOffsets } from "../core/context.ts";
import type { Intake } from "../core/intake/intake.ts";
import { isSourceShared, type Readers } from "../core/other-readers.ts";
import { NEVER, type QueueTask, REVISIT_MS, withoutTimer } from "../core/task.ts";
import type { DeadLetterOrder, Redriven, SentPrivately } from "../definitions/queue-service.ts";
import { DeadLetterAppender } from "./appender.ts";
import { statusesOf, withdrawJobs } from "./dead-letter-queue.ts";
import { IdConflicts } from "./id-conflicts.ts";
import { DeadLetterMover } from "./mover.ts";
import { PrivateJobs } from "./private-jobs.ts";
import { DeadLetterReader } from "./reader.ts";
import { DeadLetterActions, type FindSkipped } from "./redrive-and-purge.ts";
import { SingleRedrives } from "./single-redrives.ts";
import { DeadLetterStreamOptions } from "./stream-options.ts";

interface DeadLettersDeps {
  readonly metadata: Metadata;
  readonly queues: OtherQueues;
  readonly readers: Readers;
  readonly log: Logger;
}

export type DeadLetters = ReturnType<typeof openDeadLetters>;

export function openDeadLetters(context: QueueContext, { metadata, queues, readers, log }: DeadLettersDeps, intake: Intake) {
  const streamOptions = new DeadLetterStreamOptions(context, metadata);
  const appender = new DeadLetterAppender(context, streamOptions, log);
  const reader = new DeadLetterReader(context, queues);
  const mover = new DeadLetterMover(context, queues);
  const idConflicts = new IdConflicts(context, intake, reader.index);
  const privateJobs = new PrivateJobs(context, intake, idConflicts);
  const singleRedrives = new SingleRedrives(context, { metadata, intake, privateJobs });
  const deps = { appender, mover, reader, streamOptions, queues, readers, intake, singleRedrives, idConflicts };
  const actions = new DeadLetterActions(context, deps);
  return { context, intake, readers, appender, mover, reader, streamOptions, actions, privateJobs, idConflicts };
}

/**
 * Appends a dead letter for each job that has failed permanently. While a job waits for that append, the queue stays in memory even if no
 * client uses it, so that a failed append is repeated. The queue's description shows such a failure (`stall`).
 */
export const appendDeadLetters: QueueTask<DeadLetters> = {
  // Record in the metadata where the dead letters go. That fails while the database is down, so `keepUp` tries again every 10 s.
  start({ streamOptions, privateJobs }) {
    streamOptions.setInBackground();
    privateJobs.passOverLeftovers();
  },
  needs: ({ context }) => (context.state.entries.counts.dead > 0 ? "memory" : "nothing"),
  isRunning: ({ actions }) => actions.isBusy,
  stall: ({ appender }) => appender.failure,
  react: withoutTimer(({ appender }) => appender.start()),
  keepUp: ({ streamOptions }) => streamOptions.setInBackground(),
  dueWhileUnloaded: ({ context }) => (context.state.entries.counts.dead > 0 ? REVISIT_MS : NEVER),
};

/**
 * Finishes a redrive that has failed halfway. A redrive out of a dead-letter queue moves the jobs in batches: it appends their copies to
 * the source, and then withdraws the dead letters from that queue (`mover.ts`). Until a batch is finished, that queue can still deliver its
 * dead letters.
 *
 * So while a batch is unfinished or about to begin, the queue stays in memory, and a node loads it after a restart without a request
 * (`loadAtStart`). The queue's description shows why a batch has failed (`stall`).
 */
export const moveLetters: QueueTask<DeadLetters> = {
  needs: ({ mover }) => (mover.hasWork ? "loadAtStart" : "nothing"),
  stall: ({ mover }) => (mover.hasUnfinishedBatch ? mover.failure : null),
  react: withoutTimer(({ mover }) => mover.start()),
  dueWhileUnloaded: ({ mover }) => (mover.hasUnfinishedBatch ? REVISIT_MS : NEVER),
};

interface Features {
  readonly deadLetters: DeadLetters;
  readonly workflows: { readonly abandonedChildren: { readonly check: FindSkipped } };
}

async function redrive(queue: QueueRequests & Features, [id]: [string | null]): Promise<Redriven> {
  const findSkipped: FindSkipped = (letters) => queue.workflows.abandonedChildren.check(letters);
  let skipped = 0;
  const redriven = await queue.changeMany(
    async (effects) => {
      const counts = await queue.deadLetters.actions.redriveAll(id, findSkipped, effects);
      skipped = counts.skipped;
      return counts.redriven;
    },
    // Afterwards, read the redriven jobs. If a trim removes one, the queue must free its id and end its output, and it learns of both
    // only by reading the job's record.
    () => queue.deadLetters.intake.lookAhead(),
  );
  return { redriven, skipped };
}

export function defineDeadLetterCalls({ defineUrgent, defineChange, defineRead }: CallKinds<Features>) {
  return {
    list: defineRead("deadLetters", (queue, page: [cursor: string | null, limit: number, order?: DeadLetterOrder]) =>
      queue.withLookAhead("show", async () => {
        await queue.deadLetters.appender.flush();
        return queue.deadLetters.reader.list(...page);
      }),
    ),
    redrive: defineChange("redriveAndSkip", redrive),
    isSourceShared: defineRead(
      "isSourceShared",
      (queue, _: []) => queue.respondAfter(() => isSourceShared(queue.context, queue.deadLetters.readers)),
      { since: 18 },
    ),
    sendPrivate: defineChange(
      "sendPrivateJob",
      (queue, [{ record, resent }]: [{ readonly record: NewRecord; readonly resent: JobOrigin | null }]) =>
        queue.respondToChange<SentPrivately>(async (change) =>
          change.complete(await queue.deadLetters.privateJobs.send(record, resent, change)),
        ),
      { since: 18 },
    ),
    withholdAll: defineChange("withholdAllLetters", (queue, [requestId]: [string]) =>
      queue.withLookAhead("change", () => queue.deadLetters.actions.withholdAllLetters(requestId)),
    ),
    /**
     * Returns the lowest offsets that this queue still needs of its dead letters, for a queue that reads that stream and wants to trim it.
     * The call does not count as use, or the two queues would keep each other in memory.
     */
    neededLetters: defineUrgent("letterFloors", ({ deadLetters }, [starts]: [StreamOffsets]) => {
      deadLetters.intake.followView();
      return deadLetters.actions.neededOffsets(starts);
    }),
    // The remaining calls run in a dead-letter queue, which is a queue that reads other queues' dead letters as its jobs. They come from
    // those other queues (`dead-letter-queue.ts`).
    statuses: defineUrgent("statuses", (queue, values: [number, number[]]) =>
      queue.respondAfter(() => statusesOf(queue.context, ...values)),
    ),
    withhold: defineUrgent("withholdMessages", (queue, [requestId, streamId, offsets]: [string, number, number[]]) =>
      queue.respondAfter(async () => {
        for (const offset of offsets) queue.context.withheld.add(requestId, { streamId, offset });
      }),
    ),
    discard: defineUrgent("discard", (queue, values: [number, number[]]) => discardLetters(queue, queue.deadLetters.intake, ...values)),
  };
}

/**
 * Withdraws dead letters from a dead-letter queue, because the queue that they came from is redriving, cancelling or purging them. This
 * function is named after its call, `discard`, which is the name for a withdrawal between nodes.
 */
export function discardLetters(queue: QueueRequests, intake: Intake, streamId: number, offsets: readonly number[]): Promise<void> {
  return queue.respondAfter(() => withdrawJobs(queue.context, intake, streamId, offsets));
}
