/** What a worker does with a job before it settles it: it stores a step and a result, which the node must then keep. */
import type { Client } from "../client.ts";
import type { QueuesPlan } from "../plan.ts";
import { workThrough } from "./load.ts";

/** Steps and outputs take requests for each job, so only about this many jobs of a plan have them. */
const JOBS_WITH_REQUESTS_MAX = 8000;
const VALUE_CHARACTERS_MAX = 20_000;

export const TICK_BODY = "tick";

export interface Job {
  /** The path of the job's routes. */
  readonly path: string;
  readonly index: number;
  readonly ref: string;
  readonly receipt: string;
  readonly body: string;
}

export class Handler {
  readonly #pathsWithStep = new Set<string>();
  readonly #resultsByPath = new Map<string, string>();
  readonly #stride: number;

  constructor(
    private readonly client: Client,
    private readonly plan: QueuesPlan,
  ) {
    this.#stride = Math.ceil((plan.count * plan.recordsEach) / JOBS_WITH_REQUESTS_MAX);
  }

  uses(feature: "outputs" | "steps", index: number): boolean {
    return index % this.#stride === 0 && this.plan.features.includes(feature);
  }

  /** Runs the part that comes before a failure. */
  async begin(jobs: readonly Job[]): Promise<void> {
    await Promise.all(jobs.filter(({ index }) => this.uses("steps", index)).map((job) => this.#storeStep(job)));
  }

  async finish(jobs: readonly Job[]): Promise<void> {
    await Promise.all(jobs.filter(({ index }) => this.uses("outputs", index)).map((job) => this.#storeResult(job)));
  }

  async checkResults(): Promise<void> {
    await workThrough(this.client, [...this.#resultsByPath], async ([path, result]) => {
      const { end } = await this.client.json<{ end?: { value?: string } }>("GET", `${path}/output`);
      if (end?.value !== result) throw new Error(`${path} has lost its result, and ends with ${JSON.stringify(end)?.slice(0, 200)}`);
    });
  }

  async #storeStep({ path, receipt, body }: Job): Promise<void> {
    const wasStored = this.#pathsWithStep.has(path);
    const step = { type: "step", name: "first", value: body.slice(0, VALUE_CHARACTERS_MAX) };
    const { stored } = await this.client.json<{ stored: boolean }>("POST", `${path}/steps`, { receipt, from: 0, step });
    if (!stored) return;
    // With `from: 0`, a step is stored only if the job has none.
    if (wasStored) throw new Error(`${path} has lost its step`);
    this.#pathsWithStep.add(path);
    this.client.supervisor.noteProgress();
  }

  async #storeResult({ path, receipt, body }: Job): Promise<void> {
    const result = body.slice(0, VALUE_CHARACTERS_MAX);
    const { status } = await this.client.json<{ status: string }>("POST", `${path}/output`, { receipt, result });
    if (status === "stale" || this.#resultsByPath.has(path)) return;
    this.#resultsByPath.set(path, result);
    this.client.supervisor.noteProgress();
  }
}
