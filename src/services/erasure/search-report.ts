/** Stores an erasure's counts, and the cursor of its search. Runs on the lease holder. */
import { unavailable } from "../../lib/errors.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { RequestFindings } from "../../metadata/commands/erasure-commands.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { isWithoutRequests } from "../../metadata/state/erasure.ts";
import type { Findings } from "./findings.ts";
import type { SearchListener } from "./object-search.ts";
import { type RunningErasure, stageNameOf } from "./stage.ts";

export class SearchReport implements SearchListener {
  /** The totals, by request id. */
  readonly #recordCounts = new Map<number, number>();
  readonly #unstoredIds = new Set<number>();
  #recordCount: number;

  constructor(
    private readonly metadata: Metadata,
    private readonly running: RunningErasure,
  ) {
    this.#recordCount = running.erasure.recordCount;
    for (const { requestId, recordCount } of tableExportOf(metadata.view, running.scopeId)?.erasureRequests?.list ?? []) {
      this.#recordCounts.set(requestId, recordCount);
    }
  }

  /** A crash would lose those counts, so the search stores them before it goes on. */
  get hasUnstoredCounts(): boolean {
    return this.#unstoredIds.size > 0;
  }

  afterRewrite({ recordCounts }: Findings): void {
    for (const [requestId, count] of recordCounts) {
      this.#recordCounts.set(requestId, (this.#recordCounts.get(requestId) ?? 0) + count);
      this.#unstoredIds.add(requestId);
      this.#recordCount += count;
    }
  }

  async store(searchedBelowIndex: number): Promise<void> {
    const countOf = (requestId: number): number => this.#recordCounts.get(requestId) ?? 0;
    const findings = Array.from(this.#unstoredIds, (requestId) => ({ requestId, recordCount: countOf(requestId), payloadPeriod: null }));
    const progress = { searchedBelowIndex, recordCount: this.#recordCount };
    await Promise.all([
      this.#storeFindings(findings),
      this.metadata.propose({ type: "advance_erasure", ...stageNameOf(this.running), ...progress }).outcome,
    ]);
    this.#unstoredIds.clear();
  }

  async #storeFindings(findings: readonly RequestFindings[]): Promise<void> {
    if (findings.length === 0 || isWithoutRequests(this.running.erasure)) return;
    const { applied } = await this.metadata.propose({ type: "advance_erasure_requests", ...stageNameOf(this.running), findings }).outcome;
    if (!applied) throw unavailable("the erasure has left the stage of its search");
  }
}
