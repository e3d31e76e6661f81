/** Jobs that are delayed beyond the end of the chaos test, so that the finished jobs behind them are thinned while nodes are killed. */
import type { PicoClient, PicoQueue } from "../../../../src/client/index.ts";
import type { Job } from "./job-check.ts";
import type { SentJob } from "./outcome-check.ts";

const DELAY_MS = 86_400_000;
const SEND_PAUSE_MS = 500;
/** A pass must remove this many records, and as many bytes as it keeps. A sleeper is larger than another job. */
const FINISHED_LEFT_MIN = 100;
const FINISHED_LEFT_PER_SLEEPER = 4;

export class Sleepers {
  readonly sent: SentJob[] = [];
  readonly #queue: PicoQueue<Job>;
  readonly #idProblems: string[] = [];

  constructor(
    private readonly client: PicoClient,
    readonly queueName: string,
  ) {
    this.#queue = client.queue(queueName);
  }

  async send(stopping: AbortSignal): Promise<void> {
    while (!stopping.aborted) {
      const job = { key: `sleeper ${this.sent.length}`, number: 0 };
      this.sent.push({ ...job, ref: await this.#queue.send(job, { id: job.key, delayMs: DELAY_MS }) });
      // The middle job is older each time, so its lookup follows more and more faults.
      await this.#checkId(this.sent[Math.floor(this.sent.length / 2)]);
      await Bun.sleep(SEND_PAUSE_MS);
    }
  }

  async #checkId(sent: SentJob | undefined): Promise<void> {
    if (sent === undefined) return;
    const { state, message } = await this.#queue.job({ id: sent.key }).describe();
    const key = message?.json().key;
    if (state !== "delayed" || key !== sent.key) this.#idProblems.push(`the id of ${sent.key} leads to ${key}, which is ${state}`);
  }

  async isSourceThinned(): Promise<boolean> {
    const records = await Array.fromAsync(this.client.stream(`/${this.queueName}`).records({ live: "off" }));
    return records.length - this.sent.length <= Math.max(FINISHED_LEFT_MIN, FINISHED_LEFT_PER_SLEEPER * this.sent.length);
  }

  /** Looks each job up by its reference and by its id, and lets it run. Returns the problems. */
  async wake(): Promise<string[]> {
    for (const sent of this.sent) await this.#checkId(sent);
    const problems = [...this.#idProblems];
    for (const { ref, ...job } of this.sent) {
      const { state, message } = await this.#queue.job(ref).describe();
      const value = message?.json();
      if (state !== "delayed" || !Bun.deepEquals(value, job))
        problems.push(`${job.key} is ${state}, with the value ${JSON.stringify(value)}`);
      await this.#queue.job(ref).retry();
    }
    return problems;
  }
}
