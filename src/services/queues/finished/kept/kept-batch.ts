/** The kept jobs among one batch of endings: their records, and their part of the index. Pure. */
import type { NewRecord } from "../../../../engine/records/record.ts";
import type { SentJob } from "../../definitions/queue-service.ts";
import { originOf } from "../../definitions/record-headers.ts";
import { PageBuilder } from "./index-page.ts";

/** Counted for each header besides its bytes, which keeps a batch below `BATCH_HEADERS_MAX`. */
const HEADER_OVERHEAD_BYTES = 40;

/** Returns what a record counts towards the size of its batch. */
export function sizeInBatch({ key, headers, body }: NewRecord): number {
  let sizeBytes = (key?.length ?? 0) + (body?.length ?? 0);
  for (const { name, value } of headers) sizeBytes += name.length + (value?.length ?? 0) + HEADER_OVERHEAD_BYTES;
  return sizeBytes;
}

export class KeptBatch {
  readonly records: NewRecord[] = [];
  /** Its offsets count from the batch's first record. */
  readonly page = new PageBuilder(0);
  sizeBytes = 0;

  add(queue: string, job: SentJob, record: NewRecord): void {
    this.page.addJob(this.records.length, queue, originOf(job), job.record);
    this.records.push(record);
    this.sizeBytes += sizeInBatch(record);
  }
}
