/** A queue in which one key has a long backlog. After the upgrade, that key is listed, paused and limited, and drained in batches. */
import { deepStrictEqual, strictEqual } from "node:assert";
import type { QueueMessage } from "../../../../../../src/client/index.ts";
import { eventually } from "../../../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../application.ts";
import { BATCH_MS_MAX, type Clients, type Leftover, problemsOfCounts, RunCounts } from "../leftover.ts";

const QUEUE = "key-limits";
const LARGE_KEY = "large";
/** More than a queue keeps in memory for one key. */
const FIRST_JOB_COUNT = 1500;
const LATER_JOB_COUNT = 100;
const HOUR_MS = 3_600_000;
const KEY_RATE = { keyRateMax: 3, keyRatePeriodMs: HOUR_MS };
const RECEIVE = { max: 100, waitMs: 1000, leaseMs: BATCH_MS_MAX };

export class KeyLimits implements Leftover {
  readonly claim = "a key whose backlog the old release has stored can be listed, paused, limited and drained in batches";
  readonly #runs = new RunCounts();
  #sentCount = 0;
  #ranCount = 0;

  constructor(private readonly clients: Clients) {}

  async create(): Promise<void> {
    await this.clients.old.queue(QUEUE).create({ fair: true, keyConcurrencyMax: 1 });
  }

  async add(): Promise<void> {
    await Promise.all(Array.from({ length: this.#sentCount === 0 ? FIRST_JOB_COUNT : LATER_JOB_COUNT }, () => this.#send(LARGE_KEY)));
    // To find this job, the queue has to read past the whole backlog.
    await this.#send("small");
    await this.#expectOnly([LARGE_KEY, "small"]);
  }

  async finish(): Promise<string[]> {
    const queue = this.clients.new.queue<string>(QUEUE);
    const { backlogs, pausedCount } = await queue.keys();
    deepStrictEqual(backlogs, [{ key: LARGE_KEY, waiting: this.#sentCount - this.#ranCount, running: 0, pausedUntilMs: null }]);
    strictEqual(pausedCount, 0);

    await queue.pauseKey(LARGE_KEY, HOUR_MS);
    await this.#send("small");
    await this.#expectOnly(["small"]);
    await queue.updateSettings({ ...KEY_RATE, keyConcurrencyMax: null });
    await queue.resumeKey(LARGE_KEY);
    await this.#expectOnly(Array.from({ length: KEY_RATE.keyRateMax }, () => LARGE_KEY));

    await queue.updateSettings({ keyRateMax: null });
    await queue.workBatch((jobs) => this.#noteRuns(jobs), { untilEmpty: true, signal: AbortSignal.timeout(BATCH_MS_MAX) });
    return [...(await problemsOfCounts(this.clients.new, QUEUE, this.#sentCount)), ...this.#runs.problems()];
  }

  async #send(key: string): Promise<void> {
    const id = `${key} job ${this.#sentCount++}`;
    this.#runs.expect(id);
    await this.clients.old.queue<string>(QUEUE).send(id, { key });
  }

  /** The old client must get jobs of exactly these keys, which are sorted. It then acknowledges them. */
  async #expectOnly(keys: readonly string[]): Promise<void> {
    const queue = this.clients.old.queue<string>(QUEUE);
    const jobs: QueueMessage<string>[] = [];
    const hasEnough = async (): Promise<boolean> => jobs.push(...(await queue.receive(RECEIVE))) >= keys.length;
    await eventually(`${QUEUE} delivers jobs of ${keys}`, hasEnough, WAIT_MS_MAX);
    jobs.push(...(await queue.receive(RECEIVE)));
    deepStrictEqual(jobs.map((job) => job.json().split(" ")[0]).sort(), keys);
    this.#noteRuns(jobs);
    await queue.settle({ ack: jobs.map(({ receipt }) => receipt) });
  }

  #noteRuns(jobs: readonly QueueMessage<string>[]): void {
    for (const job of jobs) this.#runs.note(job.json());
    this.#ranCount += jobs.length;
  }
}
