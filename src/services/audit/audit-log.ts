/**
 * Writes one log line for each act that removes data or changes access. The first acts of a series of similar ones get their own lines.
 * The rest are routine: they are summarized at intervals, and have their own lines only at the debug level.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { LogFields, Logger } from "../../lib/telemetry/log.ts";
import { ACT_TARGETS, type Act, type Auditor, type Caller } from "./acts.ts";
import { type AuditEntry, traitsOf } from "./entry.ts";
import { type RecentAct, RecentActs } from "./recent-acts.ts";
import { Series } from "./series.ts";

export const OWN_LINES_MAX = 20;
export const SUMMARY_INTERVAL_MS = 5 * 60_000;
const SUMMARY_VALUES_MAX = 10;

export interface TargetSize {
  readonly records: number | null;
  readonly jobs?: number;
  readonly isTopic: boolean;
  /** The source of a queue, unless it has the queue's name. An operator who misses its records searches the log for that name. */
  readonly source?: string;
}

export interface AuditLogDeps {
  readonly clock: Clock;
  readonly log: Pick<Logger, "debug" | "info">;
  /** Never rejects, and takes a bounded time. */
  readonly measure: (target: "stream" | "queue", name: string) => Promise<TargetSize>;
}

export const UNMEASURED: TargetSize = { records: null, isTopic: false };

/** The routine acts of one series since its last summary. Each set has the first few values. */
interface Summary {
  readonly act: Act["act"];
  readonly sinceMs: number;
  readonly names: Set<string>;
  readonly tokens: Set<string>;
  readonly addresses: Set<string>;
  count: number;
}

export class AuditLog implements Auditor {
  readonly #series = new Series();
  readonly #recent = new RecentActs();
  readonly #summaries = new Map<Series, Summary>();
  #timer: Timer | null = null;

  constructor(private readonly deps: AuditLogDeps) {}

  /** Newest first. */
  get recentActs(): readonly RecentAct[] {
    return this.#recent.list();
  }

  async audit<Result>(
    caller: Caller,
    acts: readonly Act[],
    perform: () => Promise<Result>,
    countJobs?: (result: Result) => number,
  ): Promise<Result> {
    const [first] = acts;
    if (first === undefined) return perform();
    // The acts of one call have the same target.
    const target = ACT_TARGETS[first.act];
    const size = target === "stream" || target === "queue" ? await this.deps.measure(target, first.name) : UNMEASURED;
    try {
      const result = await perform();
      const counted = countJobs === undefined ? size : { ...size, jobs: countJobs(result) };
      for (const act of acts) this.record(caller, act, "done", counted);
      return result;
    } catch (error) {
      if (mayHaveTakenEffect(error)) for (const act of acts) this.record(caller, act, "unknown", size);
      throw error;
    }
  }

  /** Logs an act that has already happened. */
  record({ protocol, grant, address }: Caller, { act, name, detail }: Act, outcome: AuditEntry["outcome"], size = UNMEASURED): void {
    const { clock, log } = this.deps;
    const who = { protocol, token: grant?.token?.id ?? null, subject: grant?.subject ?? null, address };
    const { source, ...counts } = size;
    const ofSource = source === undefined ? null : `source ${source}`;
    const entry: AuditEntry = { atMs: clock.nowMs(), act, name, detail: detail ?? ofSource, ...counts, ...who, outcome };
    const series = this.#series.add(traitsOf(entry), clock.monotonicMs());
    if (series.count <= OWN_LINES_MAX) {
      log.info("audit", fieldsOf(entry));
      this.#recent.add(entry);
      return;
    }
    log.debug("audit", fieldsOf(entry));
    this.#recent.add(entry, series);
    this.#summarize(series, entry);
  }

  /** Writes the summaries that are pending. Call it when the node stops. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { act, count, sinceMs, names, tokens, addresses } of this.#summaries.values()) {
      const since = new Date(sinceMs).toISOString();
      this.deps.log.info("audit summary", { act, count, since, names: [...names], tokens: [...tokens], addresses: [...addresses] });
    }
    this.#summaries.clear();
  }

  #summarize(series: Series, { act, atMs, name, token, address }: AuditEntry): void {
    const summary = this.#summaries.get(series) ?? {
      act,
      sinceMs: atMs,
      names: new Set(),
      tokens: new Set(),
      addresses: new Set(),
      count: 0,
    };
    this.#summaries.set(series, summary);
    summary.count += 1;
    addSample(summary.names, name);
    addSample(summary.tokens, token);
    addSample(summary.addresses, address);
    this.#timer ??= this.deps.clock.schedule(SUMMARY_INTERVAL_MS, () => this.flush());
  }
}

function addSample(samples: Set<string>, value: string | null): void {
  if (value !== null && samples.size < SUMMARY_VALUES_MAX) samples.add(value);
}

/** Whatever a client has chosen is the value of a field, which the logger escapes. */
function fieldsOf({ act, name, detail, records, jobs, token, subject, address, protocol, outcome }: AuditEntry): LogFields {
  return {
    act,
    name,
    ...(detail !== null && { detail }),
    ...(records !== null && { records }),
    ...(jobs !== undefined && { jobs }),
    token,
    ...(subject !== null && { subject }),
    address,
    protocol,
    ...(outcome !== "done" && { outcome }),
  };
}

/** A protocol's own error has the service's as its cause. */
function mayHaveTakenEffect(error: unknown): boolean {
  if (isPicoError(error)) return error.code === "unknown_outcome" || error.code === "durability";
  return error instanceof Error && mayHaveTakenEffect(error.cause);
}
