/** Adds up, for each request, what the search of one data object finds. */
import { decodeClaimCheck, pathOfClaimCheck } from "../../domain/claim-check.ts";
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import { parsePayloadPath } from "../../metadata/state/payload-key.ts";
import type { StoredRecords } from "./stored-records.ts";

export class Findings {
  /** Both are by request id. */
  readonly recordCounts = new Map<number, number>();
  /** The last period with the payload of an erased record. */
  readonly payloadPeriods = new Map<number, number>();

  constructor(private readonly records: StoredRecords) {}

  add(streamId: number, cursor: RecordCursor): void {
    const targets = this.records.targetsOf(streamId, cursor);
    const [first] = targets;
    if (first !== undefined && this.records.isCounted(streamId, cursor.offset)) {
      this.recordCounts.set(first.requestId, (this.recordCounts.get(first.requestId) ?? 0) + 1);
    }
    const body = !cursor.batch.isPlain && cursor.isReference ? cursor.body() : null;
    const period = body === null ? undefined : parsePayloadPath(pathOfClaimCheck(decodeClaimCheck(body)))?.period;
    if (period === undefined) return;
    for (const { requestId } of targets) this.payloadPeriods.set(requestId, Math.max(period, this.payloadPeriods.get(requestId) ?? 0));
  }
}
