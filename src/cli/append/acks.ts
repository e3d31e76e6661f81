/**
 * Reports durable records for `pico append`: one line per request, or per record with `--batch 1`. If stderr is a terminal and
 * stdin is not, it shows a progress line and one final acknowledgement instead.
 */

import { formatBytes, formatCount } from "../../lib/format-count.ts";
import type { AckedLines } from "../connection/stream-client.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { ProgressLine } from "../framework/progress-line.ts";

/** The window over which the displayed rate is measured. */
const RATE_INTERVAL_MS = 1000;
/** Runs shorter than this print no summary. */
const SUMMARY_MS_MIN = 1000;

export class AppendAcks {
  readonly progress: ProgressLine;
  readonly #self: ProgramProcess;
  readonly #isPerRecord: boolean;
  readonly #isSummarized: boolean;
  readonly #startedMs: number;
  #count = 0;
  #readBytes = 0;
  #first: number | null = null;
  #next: string | null = null;
  /** True if the records were routed by key, and so have no single range of positions. */
  #isRouted = false;
  #rate: { readonly atMs: number; readonly bytes: number; readonly perSecond: number };

  constructor(self: ProgramProcess, batchRecordsMax: number) {
    this.#self = self;
    this.progress = new ProgressLine(self);
    this.#isPerRecord = batchRecordsMax === 1;
    this.#isSummarized = self.isErrorsTerminal && !self.input.isTerminal;
    this.#startedMs = self.clock.monotonicMs();
    this.#rate = { atMs: this.#startedMs, bytes: 0, perSecond: 0 };
  }

  /** The number of durable records. */
  get count(): number {
    return this.#count;
  }

  /** The position after the last durable record, or null if it is unknown. */
  get next(): string | null {
    return this.#next;
  }

  recordRead(bytes: number): void {
    this.#readBytes += bytes;
  }

  recordAck(acked: AckedLines): void {
    if (this.#count === 0) this.#first = acked.start;
    this.#count += acked.count;
    this.#isRouted = acked.segment !== undefined;
    this.#next = this.#isRouted ? null : acked.next;
    if (this.#isSummarized) this.progress.show(() => this.#describe());
    else this.#self.errors.write(this.#isPerRecord ? lineForEach(acked) : lineFor(acked));
  }

  /** Call once every record is durable. */
  finish(): void {
    this.progress.clear();
    if (!this.#isSummarized || this.#count === 0) return;
    const range = lineFor({ count: this.#count, start: this.#first, next: this.#next });
    this.#self.errors.write(this.#isRouted ? `records=${this.#count}\n` : range);
    const elapsedMs = this.#self.clock.monotonicMs() - this.#startedMs;
    if (elapsedMs < SUMMARY_MS_MIN) return;
    const rate = formatBytes((this.#readBytes * 1000) / elapsedMs);
    this.#self.errors.write(
      `${formatCount(this.#count, "record")}, ${formatBytes(this.#readBytes)} in ${(elapsedMs / 1000).toFixed(1)} s (${rate}/s)\n`,
    );
  }

  #describe(): string {
    const nowMs = this.#self.clock.monotonicMs();
    const elapsedMs = nowMs - this.#rate.atMs;
    if (elapsedMs >= RATE_INTERVAL_MS) {
      const perSecond = ((this.#readBytes - this.#rate.bytes) * 1000) / elapsedMs;
      this.#rate = { atMs: nowMs, bytes: this.#readBytes, perSecond };
    }
    const { sizeBytes } = this.#self.input;
    const part = sizeBytes === null || sizeBytes === 0 ? "" : ` (${Math.floor((this.#readBytes * 100) / sizeBytes)} %)`;
    const rate = this.#rate.perSecond === 0 ? "" : `, ${formatBytes(this.#rate.perSecond)}/s`;
    return `${formatCount(this.#count, "record")} durable, ${formatBytes(this.#readBytes)} read${part}${rate}`;
  }
}

function segmentOf({ segment }: AckedLines): string {
  return segment === undefined ? "" : `segment=${segment ?? "-"} `;
}

function lineFor(acked: AckedLines): string {
  const { start, next } = acked;
  return `${segmentOf(acked)}start=${start ?? "-"} next=${next ?? "-"}\n`;
}

function lineForEach(acked: AckedLines): string {
  const { count, start } = acked;
  if (start === null) return lineFor(acked).repeat(count);
  let lines = "";
  for (let seq = start; seq < start + count; seq++) lines += `${segmentOf(acked)}start=${seq} next=${seq + 1}\n`;
  return lines;
}
