/** What has happened to the job of one case. */
import type { JobStatus } from "../../../src/client/index.ts";
import type { HandlerEvent } from "./events.ts";
import { type Case, type Child, flatten, type Instruction, isCall, isRecorded, type Message } from "./program.ts";

/** The worker allows a handler 250 ms of its own work, and 5 s of reports. */
const PAUSE_MS_MAX = 220;
const REPORTS_MS_MAX = 4500;

export interface Violation {
  readonly law: number;
  readonly text: string;
}

export interface Signal {
  readonly value: string;
  readonly sentAtMs: number;
  acceptedAtMs?: number;
}

export interface ChildHistory extends Child {
  readonly call: string;
  /** The jobs that have run as this child. */
  readonly refs: Set<string>;
  mayEnd: boolean;
  /** When the test saw that it had met its fate. */
  endedAtMs?: number;
}

export interface MessageHistory extends Message {
  readonly ref: string;
  readonly acceptedAtMs: number;
  /** It has no events unless the message has run by itself. */
  readonly ownRun: History;
  /** Its latest lookup. */
  status?: JobStatus;
  /** The last reason that a lookup has given why it is not taken. */
  notTaken?: string;
}

/** A stored `retry` record. */
export interface Retry {
  readonly name: string;
  readonly attempt: number;
  readonly ms: number;
}

/** A death that the program has caused. */
export interface Death {
  readonly failedStep: string | undefined;
  readonly attempts: number;
  readonly hasExpired: boolean;
  /** When the test saw it, just before its redrive. */
  readonly atMs: number;
}

/** How a job has come to replace a dead one. */
export interface RerunHistory {
  readonly of: History;
  readonly from: string | undefined;
  /** The records that the rerun must keep. */
  readonly kept: readonly { readonly type: string; readonly name: string; readonly value?: unknown }[];
  readonly atMs: number;
}

export class History {
  readonly case: Case;
  /** The leaves, races and catches, by their names. */
  readonly instructions: ReadonlyMap<string, Instruction>;
  readonly events: HandlerEvent[] = [];
  readonly signals = new Map<string, Signal>();
  readonly children: readonly ChildHistory[];
  /** In the order of their sends. Only the first job of a key has them. */
  readonly messages: MessageHistory[] = [];
  /** Those that the test has read before the job's end, by their positions among the records. */
  readonly retries = new Map<number, Retry>();
  /** The broken laws that only the server's responses show. */
  readonly violations: Violation[] = [];
  /** The delivery in which the job has succeeded. */
  succeededIn: string | null = null;
  cancelledAtMs: number | null = null;
  /** The test has rejected the job, and has seen it dead. */
  hasDied = false;
  readonly deaths: Death[] = [];
  /** The history of the job that has replaced this one. */
  replacement: History | null = null;

  constructor(
    tested: Case,
    readonly rerun: RerunHistory | null = null,
  ) {
    this.case = tested;
    this.instructions = new Map(flatten(tested.program).flatMap((each) => ("name" in each ? [[each.name, each]] : [])));
    const calls = flatten(tested.program).filter(isCall);
    this.children = calls.flatMap(({ name, children }) =>
      children.map((child) => ({ ...child, call: name, refs: new Set(), mayEnd: false })),
    );
  }

  hasDiedBetween(earlier: HandlerEvent, later: HandlerEvent): boolean {
    return this.deaths.some(({ atMs }) => earlier.atMs <= atMs && atMs <= later.atMs);
  }

  childrenOf(call: string): ChildHistory[] {
    return this.children.filter((child) => child.call === call);
  }

  /** Whether the test has sent the signal of this wait, or has let all children of this call end. */
  isAnswered(name: string): boolean {
    return isCall(this.instructions.get(name)) ? this.childrenOf(name).every(({ mayEnd }) => mayEnd) : this.signals.has(name);
  }

  /** When the signal of this wait was accepted, or the last child of this call ended. Infinite if that has not happened. */
  answeredAtMs(name: string): number {
    if (!isCall(this.instructions.get(name))) return this.signals.get(name)?.acceptedAtMs ?? Number.POSITIVE_INFINITY;
    return Math.max(...this.childrenOf(name).map(({ endedAtMs }) => endedAtMs ?? Number.POSITIVE_INFINITY));
  }

  /** The events of each delivery, in the order in which those began. */
  get deliveries(): HandlerEvent[][] {
    return [...Map.groupBy(this.events, ({ delivery }) => delivery).values()].filter(([first]) => first.type === "begin");
  }

  /** Returns the names in the branches that have lost a race in these events. The job does not need them to end. */
  lostNames(events: readonly HandlerEvent[]): Set<string> {
    const losers = ofType(events, "winner").flatMap(({ name, value }) => this.instructions.get(name).branches.toSpliced(value, 1));
    return new Set(losers.flatMap(flatten).map(({ name }) => name));
  }

  /** Returns the leaves that these events of one delivery leave unfinished, and that the job needs. */
  openLeavesThatMatter(events: readonly HandlerEvent[]): Instruction[] {
    const outcomes = [...ofType(events, "result"), ...ofType(events, "failure")];
    const settled = new Set([...this.lostNames(events), ...outcomes.map(({ name }) => name)]);
    return ofType(events, "call")
      .filter(({ name }) => !settled.has(name))
      .map(({ name }) => this.instructions.get(name));
  }

  /**
   * The exception to law 9: a sleep, a wait or a call of another branch has ended since a step was called again. For the worker, that step
   * may have lost a race, so it must not run while a later wait is open.
   */
  hasHeldStep(events: readonly HandlerEvent[]): boolean {
    const hasRun = (name: string, history: History | undefined): boolean =>
      history !== undefined && (ofType(history.events, "run").some((run) => run.name === name) || hasRun(name, history.rerun?.of));
    const endsWait = ({ type, name }: HandlerEvent) => {
      const leaf = this.instructions.get(name);
      return type === "result" && (leaf.op === "sleep" || leaf.op === "wait" || isCall(leaf));
    };
    return this.openLeavesThatMatter(events).some(({ op, name }) => {
      const later = events.slice(events.findIndex((event) => event.type === "call" && event.name === name));
      // After a kill, the next worker cannot know whether the step had started.
      const mayHaveRun = hasRun(name, this) || (this.case.killAfterMs !== undefined && this.deliveries.length > 1);
      return op === "step" && mayHaveRun && !ofType(later, "run").some((run) => run.name === name) && later.some(endsWait);
    });
  }

  /** The exception to law 12: the worker may have been killed between this call's sends and its record, and no other has stored that. */
  mayHaveLostCall(name: string): boolean {
    if (this.rerun?.of.mayHaveLostCall(name)) return true;
    const events = this.events.filter((event) => event.name === name);
    const asleep = this.deliveries.filter((delivery) => ofType(delivery, "error")[0]?.isSleep);
    const isStored = ofType(events, "result").length > 0 || asleep.flatMap(beforeFirstError).some((event) => event.name === name);
    return !isStored && events.some(({ willBeKilled }) => willBeKilled);
  }

  /** True if a busy machine has stretched the handler's own work beyond the time for which the laws hold. */
  get wasStalled(): boolean {
    if (ofType(this.events, "stall").length > 0 || this.#mayHaveLostHeadStart || this.replacement?.wasStalled) return true;
    return this.deliveries.some((events) => {
      if (this.#hasSleptBetweenLeaves(events)) return true;
      const namesOnPath = new Set(beforeFirstError(events).map(({ name }) => name));
      let recordedAtMs = events[0].atMs;
      let visibleAtMs = events[0].atMs;
      for (const { type, name, atMs } of events) {
        if ((type !== "call" && type !== "result") || !namesOnPath.has(name)) continue;
        const leaf = this.instructions.get(name);
        if (leaf.op === "pause" && atMs - visibleAtMs > PAUSE_MS_MAX) return true;
        if (leaf.op === "report" && atMs - recordedAtMs > REPORTS_MS_MAX) return true;
        if (leaf.op !== "pause") visibleAtMs = atMs;
        if (isRecorded(leaf)) recordedAtMs = atMs;
      }
      return false;
    });
  }

  /** The interpreter has nothing to do between two leaves, so only a thread that got no CPU time can be quiet there. */
  #hasSleptBetweenLeaves(events: HandlerEvent[]): boolean {
    const earlier = beforeFirstError(events);
    const error = events[earlier.length];
    if (events[0].ordering !== "head start" || !error?.isSleep) return false;
    const quietMs = error.atMs - earlier.findLast(({ type }) => type === "result" || type === "begin").atMs;
    return quietMs > PAUSE_MS_MAX && this.openLeavesThatMatter(earlier).length === 0;
  }

  get #mayHaveLostHeadStart(): boolean {
    const races = Map.groupBy(ofType(this.events, "winner"), ({ name }) => name);
    const hasTwoWinners = [...races.values()].some((winners) => winners.some(({ value }) => value !== winners[0].value));
    return hasTwoWinners && this.events.some(({ ordering }) => ordering === "head start");
  }

  toString(): string {
    const signals = [...this.signals].map(([name, { sentAtMs, acceptedAtMs }]) => {
      return { type: "signal", atMs: sentAtMs, name, text: acceptedAtMs === undefined ? "refused" : "accepted" };
    });
    const ends = this.children.flatMap(({ name, fate, endedAtMs }) => (endedAtMs ? [{ atMs: endedAtMs, name, text: fate }] : []));
    const cancels = this.cancelledAtMs === null ? [] : [{ type: "cancel", atMs: this.cancelledAtMs }];
    const deaths = this.deaths.map(({ atMs, failedStep, attempts }) => ({ type: "dead", atMs, name: failedStep, attempt: attempts }));
    const messages = this.messages.flatMap(({ name, ref, acceptedAtMs, status, notTaken, ownRun }) => [
      { type: "sent", atMs: acceptedAtMs, name, value: ref, text: notTaken },
      ...ownRun.events,
      ...(status?.endedAtMs === undefined ? [] : [{ type: status.outcome, atMs: status.endedAtMs, name, text: status.takenBy }]),
    ]);
    const events = [...this.events, ...messages, ...signals, ...ends, ...cancels, ...deaths].sort((left, right) => left.atMs - right.atMs);
    const lines = events.map(({ atMs, delivery, isReleased, type, name, attempt, value, text }) => {
      const words = [
        `${atMs - events[0].atMs} ms`.padStart(10),
        delivery,
        isReleased ? "floor release" : null,
        type,
        name,
        attempt,
        value,
        text,
      ];
      return words.filter((word) => word !== undefined && word !== null).join("  ");
    });
    const { rerun, replacement } = this;
    const origin = rerun === null ? [] : [`a rerun from ${rerun.from ?? "the top"}, which keeps ${JSON.stringify(rerun.kept)}`];
    return [...origin, JSON.stringify(this.case), ...lines, ...(replacement === null ? [] : [replacement])].join("\n");
  }
}

export function ofType(events: readonly HandlerEvent[], type: HandlerEvent["type"]): HandlerEvent[] {
  return events.filter((event) => event.type === type);
}

/** After an error that the program swallows, a branch may end without having won. So only the events before one show the job's path. */
export function beforeFirstError(events: readonly HandlerEvent[]): readonly HandlerEvent[] {
  const index = events.findIndex(({ type }) => type === "error");
  return index < 0 ? events : events.slice(0, index);
}
