/**
 * Writes one log line for each act. An act belongs to two series: that of the acts on similar targets, and that of its caller's acts. It
 * gets its own line if it is among the first of either, so that one caller's routine hides neither an unusual target nor another caller.
 * The rest are routine: they are summarized at intervals, and have their own lines only at the debug level.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { LogFields, Logger } from "../../lib/telemetry/log.ts";
import { ACT_TARGETS, type Act, type ActsOf, type Auditor, type Caller, isActOnQueue } from "./acts.ts";
import { type AuditEntry, callerTraitsOf, type GroupStreams, traitsOf } from "./entry.ts";
import { type RecentAct, RecentActs } from "./recent-acts.ts";
import { Series } from "./series.ts";

export const OWN_LINES_MAX = 20;
export const SUMMARY_INTERVAL_MS = 5 * 60_000;
const SUMMARY_VALUES_MAX = 10;

export interface TargetSize {
  readonly records: number | null;
  readonly mayHaveGaps?: true;
  readonly isTopic: boolean;
  /** The source of a queue, unless it has the queue's name. An operator who misses its records searches the log for that name. */
  readonly source?: string;
}

export interface AuditLogDeps {
  readonly clock: Clock;
  readonly log: Pick<Logger, "debug" | "info">;
  /** Never rejects, and takes a bounded time. */
  readonly measure: (target: "stream" | "queue", name: string) => Promise<TargetSize>;
  /** Returns null if there is no such queue. */
  readonly sourceOf: (queue: string) => string | null;
  /** Returns null if there is no such group. */
  readonly streamsOfGroup: (group: string) => GroupStreams | null;
}

/** The streams that decide which tokens see an act on a queue or group. */
type TargetStreams = Pick<AuditEntry, "queueSource" | "groupStreams">;

export const UNMEASURED: TargetSize = { records: null, isTopic: false };

/** The routine acts that share both series, since its last summary. Each set has the first few values. */
interface Summary {
  readonly act: Act["act"];
  readonly sinceMs: number;
  readonly names: Set<string>;
  readonly tokens: Set<string>;
  readonly subjects: Set<string>;
  readonly users: Set<string>;
  readonly addresses: Set<string>;
  count: number;
}

export class AuditLog implements Auditor {
  readonly #byTarget = new Series();
  readonly #byCaller = new Series();
  /** A key for each series by target and series by caller that have had a routine act in common. */
  readonly #routines = new WeakMap<Series, WeakMap<Series, object>>();
  readonly #recent = new RecentActs();
  readonly #summaries = new Map<object, Summary>();
  #timer: Timer | null = null;

  constructor(private readonly deps: AuditLogDeps) {}

  /** Newest first. */
  get recentActs(): readonly RecentAct[] {
    return this.#recent.list();
  }

  async audit<Result>(caller: Caller, acts: readonly Act[], perform: () => Promise<Result>, actsOf?: ActsOf<Result>): Promise<Result> {
    const [first] = acts;
    if (first === undefined && actsOf === undefined) return perform();
    // The acts of one call have the same target.
    const target = first === undefined ? null : ACT_TARGETS[first.act];
    const size =
      first !== undefined && (target === "stream" || target === "queue") ? await this.deps.measure(target, first.name) : UNMEASURED;
    // Afterwards, the queue or group may be gone.
    const streams = first === undefined ? {} : this.#streamsOf(first);
    try {
      const result = await perform();
      for (const act of actsOf?.(result) ?? acts) this.record(caller, act, "done", size, streams);
      return result;
    } catch (error) {
      if (mayHaveTakenEffect(error)) for (const act of acts) this.record(caller, act, "unknown", size, streams);
      throw error;
    }
  }

  /** Logs an act that has already happened. */
  record(caller: Caller, done: Act, outcome: AuditEntry["outcome"], size = UNMEASURED, earlier: TargetStreams = {}): void {
    const { clock, log } = this.deps;
    const { protocol, grant, address } = caller;
    const { act, name, detail, jobs } = done;
    const target = { name, ...this.#streamsOf(done), ...earlier };
    const user = grant?.user?.name ?? null;
    const who = { protocol, token: grant?.token?.id ?? null, subject: grant?.subject ?? null, ...(user !== null && { user }), address };
    const { source, records, mayHaveGaps, isTopic } = size;
    const counts = { records, ...(mayHaveGaps && { mayHaveGaps }), ...(jobs !== undefined && { jobs }), isTopic };
    const ofSource = source === undefined ? null : `source ${source}`;
    const entry: AuditEntry = { atMs: clock.nowMs(), act, ...target, detail: detail ?? ofSource, ...counts, ...who, outcome };
    const callerTraits = callerTraitsOf(entry, grant?.scope.audiences.includes("admin") === true);
    const ofTarget = this.#byTarget.add(traitsOf(entry), clock.monotonicMs());
    const ofCaller = this.#byCaller.add(callerTraits, clock.monotonicMs());
    if (ofTarget.count <= OWN_LINES_MAX || ofCaller.count <= OWN_LINES_MAX) {
      log.info("audit", fieldsOf(entry));
      this.#recent.add(entry, callerTraits);
      return;
    }
    log.debug("audit", fieldsOf(entry));
    const routine = this.#routineOf(ofTarget, ofCaller);
    this.#recent.add(entry, callerTraits, routine);
    this.#summarize(routine, entry);
  }

  /** Writes the summaries that are pending. Call it when the node stops. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { act, count, sinceMs, names, tokens, subjects, users, addresses } of this.#summaries.values()) {
      const since = new Date(sinceMs).toISOString();
      const who = {
        tokens: [...tokens],
        ...(subjects.size > 0 && { subjects: [...subjects] }),
        ...(users.size > 0 && { users: [...users] }),
        addresses: [...addresses],
      };
      this.deps.log.info("audit summary", { act, count, since, names: [...names], ...who });
    }
    this.#summaries.clear();
  }

  #streamsOf({ act, name }: Act): TargetStreams {
    const queueSource = isActOnQueue(act) ? this.deps.sourceOf(name) : null;
    const groupStreams = ACT_TARGETS[act] === "group" ? this.deps.streamsOfGroup(name) : null;
    return { ...(queueSource !== null && { queueSource }), ...(groupStreams !== null && { groupStreams }) };
  }

  #routineOf(ofTarget: Series, ofCaller: Series): object {
    const byCaller = this.#routines.get(ofTarget) ?? new WeakMap<Series, object>();
    const routine = byCaller.get(ofCaller) ?? {};
    this.#routines.set(ofTarget, byCaller.set(ofCaller, routine));
    return routine;
  }

  #summarize(routine: object, { act, atMs, name, token, subject, user, address }: AuditEntry): void {
    const summary = this.#summaries.get(routine) ?? {
      act,
      sinceMs: atMs,
      names: new Set(),
      tokens: new Set(),
      subjects: new Set(),
      users: new Set(),
      addresses: new Set(),
      count: 0,
    };
    this.#summaries.set(routine, summary);
    summary.count += 1;
    addSample(summary.names, name);
    addSample(summary.tokens, token);
    addSample(summary.subjects, subject);
    addSample(summary.users, user ?? null);
    addSample(summary.addresses, address);
    this.#timer ??= this.deps.clock.schedule(SUMMARY_INTERVAL_MS, () => this.flush());
  }
}

function addSample(samples: Set<string>, value: string | null): void {
  if (value !== null && samples.size < SUMMARY_VALUES_MAX) samples.add(value);
}

/** Whatever a client has chosen is the value of a field, which the logger escapes. */
function fieldsOf(entry: AuditEntry): LogFields {
  const { act, name, detail, records, mayHaveGaps, jobs, token, subject, user, address, protocol, outcome } = entry;
  return {
    act,
    name,
    ...(detail !== null && { detail }),
    ...(records !== null && { records }),
    ...(mayHaveGaps && { mayHaveGaps }),
    ...(jobs !== undefined && { jobs }),
    token,
    ...(subject !== null && { subject }),
    ...(user !== undefined && { user }),
    address,
    protocol,
    ...(outcome !== "done" && { outcome }),
  };
}

/** A protocol's own error has the service's as its cause. */
export function mayHaveTakenEffect(error: unknown): boolean {
  if (isPicoError(error)) return error.code === "unknown_outcome" || error.code === "durability" || error.details.isPartial === true;
  return error instanceof Error && mayHaveTakenEffect(error.cause);
}
