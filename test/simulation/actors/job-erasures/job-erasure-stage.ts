/** What the actors share in a run that erases the sources of queues. Every response passes the checker. A request that has failed returns null. */
import type { RecordHeader, StoredRecord } from "../../../../src/engine/records/record.ts";
import type { JobService, QueueService } from "../../../../src/services/queues/definitions/queue-service.ts";
import { textHeader } from "../../../../src/services/queues/definitions/record-headers.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { formatRef, JOB_HEADERS, refPrefixOf } from "../../../../src/wire/jobs.ts";
import type { ErasedJobsChecker } from "../../checkers/erased-jobs-checker.ts";
import type { StoredMarkers } from "../../checkers/stored-markers.ts";
import type { JobModel, JobRun, MarkedJob, MarkerKind } from "../../model/erasures/job-model.ts";
import { type JobErasureOptions, type QueuePlan, SHARED_LETTERS } from "../../scenario/job-erasure-options.ts";
import { ErasureActor, type ErasureActorDeps } from "../erasures/erasure-stage.ts";

const PAGE_BYTES = 1_000_000;
const LARGE_BYTES = 30_000;

export interface JobErasureStage extends ErasureActorDeps {
  readonly options: JobErasureOptions;
  readonly model: JobModel;
  readonly checker: ErasedJobsChecker;
  readonly stored: StoredMarkers;
  /** The queues that exist. */
  readonly queues: QueuePlan[];
}

export interface SendOptions {
  readonly hasOutput: boolean;
  readonly delayMs?: number | null;
  readonly headers?: readonly RecordHeader[];
}

export abstract class JobErasureActor extends ErasureActor<JobErasureStage> {
  protected async askQueues<T>(what: string, detail: string, operate: (queues: QueueService) => Promise<T>): Promise<T | null> {
    const sentMs = this.stage.world.nowMs;
    const response = await this.askAnyNode(what, detail, ({ queues }) => operate(queues));
    if (response.kind !== "value") return null;
    this.shared.checker.sawResponse(`the ${what} of ${detail}`, sentMs, response.value);
    return response.value;
  }

  protected askJobs<T>(what: string, { queue, latestRef, job }: JobRun, operate: (jobs: JobService) => Promise<T>): Promise<T | null> {
    return this.askQueues(what, `${queue} ${latestRef} ${job.body}`, (queues) => operate(queues.jobs(queue)));
  }

  /** Returns all records of a stream or topic. */
  protected async readStream(name: string): Promise<StoredRecord[] | null> {
    const { checker } = this.shared;
    const records: StoredRecord[] = [];
    for (const stream of this.streamsOf(name)) {
      for (let from: ReadRequest["from"] | null = "start"; from !== null; ) {
        const request: ReadRequest = { name: stream.name, from, recordsMax: 0, bytesMax: PAGE_BYTES };
        const sentMs = this.stage.world.nowMs;
        const response = await this.askOwner("read of copies", stream.name, ({ service }) => service.read(request));
        if (response.kind !== "value") return null;
        const { slices, isUpToDate, next } = response.value;
        const page = slices.flatMap((slice) => [...slice.batch.records(slice.from).filter(({ offset }) => offset < slice.to)]);
        checker.sawResponse(`the read of ${stream.name}`, sentMs, page);
        if (name === SHARED_LETTERS) checker.sawSharedLetters(sentMs, page);
        records.push(...page);
        from = isUpToDate ? null : next;
      }
    }
    return records;
  }

  /** Returns the job's reference. */
  protected async send(queue: string, job: MarkedJob, { hasOutput, delayMs = null, headers = [] }: SendOptions): Promise<string | null> {
    const { model, queues: plans } = this.shared;
    const id = job.id === null ? null : Buffer.from(job.id);
    const ownHeaders = [textHeader("marker", model.mark(job, "header")), ...headers];
    if (hasOutput) ownHeaders.push(textHeader(JOB_HEADERS.output, "true"));
    const record = { key: Buffer.from(job.key), body: Buffer.from(JSON.stringify({ order: job.body })) };
    const sent = await this.askQueues("marked send", `${queue} ${job.body} ${job.key}`, (queues) =>
      queues.send(queue, [{ ...record, headers: [...queues.messageHeaders(delayMs, id), ...ownHeaders] }]),
    );
    if (sent === null) return null;
    job.storedMs ??= this.stage.world.nowMs;
    const refIn = (name: string): string => formatRef(refPrefixOf(name), { segmentId: 0, ...sent });
    for (const { name, settings } of plans) if (settings.source === job.source) model.runOf(job, name, refIn(name));
    return refIn(queue);
  }

  /** Returns a new marker, and a JSON text that has it. */
  protected drawValue(job: MarkedJob, kind: MarkerKind): { readonly marker: string; readonly json: string } {
    const marker = this.shared.model.mark(job, kind);
    const padding = this.prng.chance(this.shared.options.largeChance) ? " ".repeat(LARGE_BYTES) : "";
    return { marker, json: JSON.stringify(marker + padding) };
  }

  /** The sources, and the streams that the queues copy jobs into. */
  protected get streamNames(): string[] {
    const names = this.shared.queues.flatMap(({ settings }) => [settings.source, settings.deadLetters, settings.finishedJobs ?? []]);
    return [...new Set(names.flat())];
  }
}
