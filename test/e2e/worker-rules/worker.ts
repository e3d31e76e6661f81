/** Runs a TypeScript worker for each `Assignment` on its input, and prints a `WorkerReport` when that has ended. */
import { PicoClient, type PicoQueue, type QueueMessage, SnoozeError } from "../../../src/client/index.ts";
import type { Action, Assignment, Value, WorkerReport } from "./scenario.ts";

class ScenarioWorker {
  readonly #queue: PicoQueue;
  readonly #stopping = new AbortController();
  #result: unknown = "done";
  #deliveries = 0;
  #effects = 0;

  constructor(private readonly assignment: Assignment) {
    const token = assignment.hasTokenFunction ? () => crypto.randomUUID() : "fixed";
    this.#queue = new PicoClient({ url: assignment.url, token }).queue(assignment.queue);
  }

  async run(): Promise<WorkerReport> {
    const options = { untilEmpty: true, signal: this.#stopping.signal, onError: () => {} };
    const [outcome] = await Promise.allSettled([this.#queue.work((job) => this.#handle(job), options)]);
    const worker = outcome.status === "fulfilled" ? "returns" : "throws";
    return { queue: this.assignment.queue, worker, deliveries: this.#deliveries, effects: this.#effects };
  }

  async #handle(job: QueueMessage): Promise<unknown> {
    this.#deliveries += 1;
    await this.#performAll(job, this.assignment.handler);
    return this.#result;
  }

  async #performAll(job: QueueMessage, actions: readonly Action[]): Promise<void> {
    for (const action of actions) await this.#perform(job, action);
  }

  async #perform(job: QueueMessage, action: Action): Promise<unknown> {
    switch (action.do) {
      case "step":
        return job.step(action.name, async () => {
          this.#effects += 1;
          await this.#performAll(job, action.body ?? []);
          return build(action.value);
        });
      case "concurrent steps":
        return Promise.all(Array.from({ length: action.count }, (_, index) => this.#perform(job, { do: "step", name: `item ${index}` })));
      case "sleep":
        return job.sleep(action.name, action.ms);
      case "report":
        return job.report(build(action.value));
      case "throw":
        throw new Error("declined");
      case "snooze once":
        if (this.#deliveries === 1) throw new SnoozeError(100);
        return;
      case "cancel the job":
        return this.#queue.job(job.ref).cancel();
      case "stop the worker":
        return this.#stopping.abort();
      case "set the result":
        this.#result = build(action.value);
        return;
      case "await extensions":
        return fetch(`${this.assignment.url}/extensions`);
      case "swallow":
        return this.#performAll(job, action.body).catch(() => {});
      case "retry until stopped":
        while (!job.signal.aborted) {
          try {
            return await this.#performAll(job, action.body);
          } catch {
            await Bun.sleep(10);
          }
        }
        return;
    }
  }
}

function build(value: Value | undefined): unknown {
  switch (value?.kind) {
    case undefined:
      return 1;
    case "text":
      return "x".repeat(value.bytes - 2);
    case "nested":
      return JSON.parse("[".repeat(value.levels) + "]".repeat(value.levels));
    case "nothings":
      return [undefined, undefined];
    case "cycle": {
      const list: unknown[] = [];
      list.push(list);
      return list;
    }
  }
}

for await (const line of console) {
  if (line !== "") void new ScenarioWorker(JSON.parse(line)).run().then((report) => console.log(JSON.stringify(report)));
}
process.exit(0);
