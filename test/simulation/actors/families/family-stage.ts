/** What the clients of the queues of parents and children share. A request that has failed returns null. */
import type { RecordHeader } from "../../../../src/engine/records/record.ts";
import { utf8Decoder, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import { privateStreamName } from "../../../../src/services/queues/definitions/private-jobs.ts";
import { type QueueService, queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import { originOf, parentOf } from "../../../../src/services/queues/definitions/record-headers.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import type { FinishedJob } from "../../../support/finished-jobs-check.ts";
import { FamilyChecker, RERUN_OF } from "../../checkers/family-checker.ts";
import type { Serving } from "../../clients/client.ts";
import type { QueueRequests } from "../../clients/queue-requests.ts";
import { FAMILY_PREFIX, type QueueOptions } from "../../scenario/queue-options.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

export const FAMILY_QUEUES = ["parents", "children"] as const;
export type FamilyQueue = (typeof FAMILY_QUEUES)[number];
/** Both queues append their finished jobs here. */
export const FINISHED = `${FAMILY_PREFIX}finished`;
/** Much longer than a run. */
export const DAY_MS = 86_400_000;
const READ_TIMEOUT_MS = 120_000;

export interface FamilyDelivery {
  readonly ref: string;
  readonly receipt: string;
  /** A parent's label, or a child's kind, or `RERUN_OF` and a reference. */
  readonly body: string;
}

export class FamilyStage {
  readonly checker: FamilyChecker;
  /** The deliveries that workers have failed, and that the recoverer has not looked at yet. */
  readonly failed: (FamilyDelivery & { readonly queue: FamilyQueue })[] = [];
  /** A rerun that has failed may have left a record in the source, which never becomes a job. */
  readonly failedRerunCounts: Record<FamilyQueue, number> = { parents: 0, children: 0 };
  isCreated = false;

  constructor(
    readonly deps: TopicScenarioDeps,
    readonly options: QueueOptions,
    private readonly client: Pick<QueueRequests, "ask">,
  ) {
    this.checker = new FamilyChecker(deps.stage.world);
  }

  async ask<T>(detail: string, operate: (queues: QueueService, signal: AbortSignal, serving: Serving) => Promise<T>): Promise<T | null> {
    const response = await this.client.ask("family", ` ${detail}`, operate);
    return response.kind === "value" ? response.value : null;
  }

  async create(): Promise<void> {
    const { shape, settings } = this.options;
    const created = await this.ask("create", async (queues, _signal, { topics }) => {
      for (const name of [`${FAMILY_PREFIX}children`, FINISHED]) {
        if (shape !== null) await topics.create({ name, contentType: "application/json", retention: undefined, shape });
      }
      for (const queue of FAMILY_QUEUES) {
        await queues.create(queue, {
          ...settings,
          source: FAMILY_PREFIX + queue,
          trim: true,
          deduplicationMs: DAY_MS,
          finishedJobs: FINISHED,
        });
      }
    });
    this.isCreated ||= created !== null;
  }

  /** Returns the job's reference. */
  async send(
    queue: FamilyQueue,
    id: string,
    body: string,
    headers: readonly RecordHeader[] = [],
    delayMs: number | null = null,
  ): Promise<string | null> {
    const key = utf8Encoder.encode(id);
    const record = { key, body: utf8Encoder.encode(JSON.stringify(body)) };
    const sent = await this.ask(`send ${id}`, (queues) =>
      queues.send(queue, [{ ...record, headers: [...queues.messageHeaders(delayMs, key), ...headers] }]),
    );
    return sent === null ? null : formatRef(refPrefixOf(queue), { segmentId: 0, ...sent });
  }

  async receive(queue: FamilyQueue): Promise<FamilyDelivery[]> {
    const askedAtMs = this.deps.stage.world.nowMs;
    const received = await this.ask(`receive ${queue}`, (queues, signal) =>
      queues.receive(queue, { max: 4, waitMs: 1000, leaseMs: null }, signal),
    );
    return (received?.messages ?? []).map((message) => {
      const { record, receipt, attempt, isRedelivered } = message;
      const ref = formatRef(refPrefixOf(queue), originOf(message));
      const body: string = JSON.parse(utf8Decoder.decode(record.body ?? undefined));
      // Like a redrive, a rerun may come after the parent's end.
      const isFirstLease = attempt === 1 && !isRedelivered && !body.startsWith(RERUN_OF);
      if (queue === "children" && isFirstLease) this.checker.sawFirstLease(ref, parentOf(record), askedAtMs);
      return { ref, receipt, body };
    });
  }

  async readFinished(): Promise<FinishedJob[] | null> {
    const jobs: FinishedJob[] = [];
    for (const { name } of streamsOf(this.deps.checker.state, FINISHED)) {
      for (let from: ReadRequest["from"] | null = "start"; from !== null; ) {
        const page = await this.#read(name, from);
        if (page === null) return null;
        const records = page.slices.flatMap((slice) => [...slice.batch.records(slice.from).filter(({ offset }) => offset < slice.to)]);
        jobs.push(...records.map(({ body }) => JSON.parse(utf8Decoder.decode(body ?? undefined))));
        from = page.isUpToDate ? null : page.next;
      }
    }
    return jobs;
  }

  /** Counts the records of all jobs that the queue has ever had: in its source, and among its private jobs. */
  async countJobs(queue: FamilyQueue): Promise<number | null> {
    const queueId = this.deps.checker.state.streamByName(queueStreamName(queue))?.streamId ?? 0;
    const sentCount = await this.countAppended(FAMILY_PREFIX + queue);
    const privateCount = await this.countAppended(privateStreamName(queueId));
    return sentCount === null || privateCount === null ? null : sentCount + privateCount;
  }

  /** Counts the records that a stream or topic has ever had. */
  async countAppended(target: string): Promise<number | null> {
    let count = 0;
    for (const { name } of streamsOf(this.deps.checker.state, target)) {
      const page = await this.#read(name, "start");
      if (page === null) return null;
      count += page.info.nextOffset;
    }
    return count;
  }

  async #read(name: string, from: ReadRequest["from"]) {
    const request: ReadRequest = { name, from, recordsMax: 0, bytesMax: 1_000_000 };
    const response = await this.deps.client.ask(
      "family read",
      { name, detail: ` from ${from}` },
      (service) => service.read(request),
      READ_TIMEOUT_MS,
    );
    return response.kind === "value" ? response.value : null;
  }
}
