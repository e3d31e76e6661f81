/** Runs loads that are given one address, that of a load balancer or of a node, and keeps their histories. */
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import type { SuiteVerdicts } from "../../../support/test-report.ts";
import { problemsOf } from "../problems-of.ts";
import { History, type HistoryRules, type Phase } from "./history.ts";

const ROUND_MS = 100;
const PROGRESS_MS_MAX = 120_000;
const CHECK_INTERVAL_MS = 100;

/** Creates what it needs, and starts its writers and readers with `repeat` and `inBackground`. */
export type Load = (traffic: Traffic) => Promise<void>;

export interface Entrance {
  readonly url: string;
  readonly durableStreamsUrl: string;
  readonly token?: string | undefined;
  /** The file of the authority that the loads in other processes must trust. */
  readonly authorityPath?: string | undefined;
}

export interface TrafficOptions {
  /** The class of the shared client, which may be that of an earlier release. */
  readonly Client?: typeof PicoClient;
  /** How often each writer writes. */
  readonly roundMs?: number;
}

export interface Resumption {
  readonly name: string;
  /** On the clock of `performance.now`. */
  readonly atMs: number;
  readonly pollMs: number;
}

export class Traffic implements AsyncDisposable {
  /** Has the default settings. The loads share it, as the parts of an application do. */
  readonly client: PicoClient;
  /** The history that the latest `untilCaughtUp` had to wait for longest. */
  slowestName = "";
  phase: Phase = { name: "the start", isGraceful: true };
  readonly #histories: History[] = [];
  readonly #writers: Promise<void>[] = [];
  readonly #readers: Promise<unknown>[] = [];
  readonly #finalChecks: (() => Promise<void>)[] = [];
  /** Errors that have ended a writer or a reader. */
  readonly #fatalErrors: string[] = [];
  readonly #stopping = new AbortController();
  readonly #roundMs: number;
  #isWriting = true;

  constructor(
    readonly entrance: Entrance,
    { Client = PicoClient, roundMs = ROUND_MS }: TrafficOptions = {},
  ) {
    this.#roundMs = roundMs;
    this.client = new Client({ url: entrance.url, token: entrance.token });
  }

  addHistory(name: string, rules: HistoryRules): History {
    const history = new History(name, rules, () => this.phase);
    this.#histories.push(history);
    return history;
  }

  /** Calls `write` again and again. All writers wake together, so that their appends can share requests. */
  repeat(write: () => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      while (this.#isWriting) {
        await write();
        await Bun.sleep(this.#roundMs - (Date.now() % this.#roundMs));
      }
    };
    this.#writers.push(loop().catch((error) => this.#noteEnd("a writer", error)));
  }

  /** Runs a reader or a worker, which must not end before its signal aborts. */
  inBackground(name: string, run: (signal: AbortSignal) => Promise<unknown>): void {
    const noteEnd = (outcome: unknown): void => this.#noteEnd(name, outcome);
    this.#readers.push(run(this.#stopping.signal).then(noteEnd, noteEnd));
  }

  /** `check` runs after the last write, and may throw. */
  atTheEnd(check: () => Promise<void>): void {
    this.#finalChecks.push(check);
  }

  /** Waits until every writer has stored something new, and every reader has all that was written before. */
  async untilCaughtUp(): Promise<void> {
    await Promise.all(
      this.#histories.map(async (history) => {
        const start = history.nextNumber;
        await this.#untilProgress(`${history.name} writes`, () => history.hasWrittenFrom(start));
        await this.#untilProgress(`${history.name} is read`, () => history.missingBelow(start + 1).length === 0);
        this.slowestName = history.name;
      }),
    );
  }

  /** Returns when each writer and each reader first got through with a write that begins after this call. Plain appends are left out. */
  async measureResumptions(): Promise<Resumption[]> {
    const measure = async (name: string, pollMs: number, hasResumed: () => boolean): Promise<Resumption> => {
      await this.#untilProgress(`${name} resumes`, hasResumed);
      return { name, pollMs, atMs: performance.now() };
    };
    const histories = this.#histories.filter(({ rules }) => rules.writes !== "plain");
    return Promise.all(
      histories.flatMap((history) => {
        const { name, rules, nextNumber: start } = history;
        // A reader needs every partition. But a job that was delivered to the lost node waits for its lease, while the worker goes on.
        const hasEarlierOnes = (): boolean => rules.reader === "worker" || history.missingBelow(start).length === 0;
        return [
          measure(`the writer of ${name}`, 0, () => history.hasWrittenFrom(start)),
          measure(`the reader of ${name}`, rules.pollMs, () => history.hasDeliveredFrom(start) && hasEarlierOnes()),
        ];
      }),
    );
  }

  /** Ends the writes, and gives two verdicts. */
  async finish(verdicts: SuiteVerdicts): Promise<void> {
    this.#isWriting = false;
    const histories = this.#histories;
    const finalProblems = await problemsOf(async () => {
      await Promise.all(this.#writers);
      await this.#untilProgress("everything is read", () => histories.every((each) => each.missingBelow(each.nextNumber).length === 0));
      await Promise.all(this.#finalChecks.map((check) => check()));
      return [];
    });
    const allowedFailures = histories.flatMap((history) => history.allowedFailures);
    for (const failure of allowedFailures.sort()) console.log(`allowed: ${failure}`);
    const count = histories.reduce((sum, history) => sum + history.acknowledgedCount, 0);
    console.log(`${count} writes were acknowledged to ${histories.length} writers`);
    verdicts.judge("no call fails", [...this.#fatalErrors, ...histories.flatMap((history) => history.failures).sort()]);
    verdicts.judge("nothing is lost, repeated or reordered", [...finalProblems, ...histories.flatMap((history) => history.problems())]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isWriting = false;
    this.#stopping.abort();
    await Promise.all(this.#readers);
  }

  #noteEnd(name: string, outcome: unknown): void {
    if (!this.#stopping.signal.aborted) this.#fatalErrors.push(`${this.phase.name}: ${name} has ended with ${outcome}`);
  }

  #untilProgress(what: string, condition: () => boolean): Promise<void> {
    const check = (): boolean => {
      if (this.#fatalErrors.length > 0) throw new Error(this.#fatalErrors[0]);
      return condition();
    };
    return eventually(what, check, PROGRESS_MS_MAX, CHECK_INTERVAL_MS);
  }
}
