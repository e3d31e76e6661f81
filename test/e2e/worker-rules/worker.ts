/** Runs a TypeScript worker for each `Assignment` on its input, and prints a `WorkerReport` when that has ended. */
import { setTimeout as delay } from "node:timers/promises";
import { JobWarning, PicoClient, type PicoQueue, type QueueMessage, SnoozeError, type Tracing } from "../../../src/client/index.ts";
import { setBodyParser } from "../../../src/client/queue/core/body-parser.ts";
import { BatchScenarioWorker } from "./batches/batch-worker.ts";
import type { Action, Assignment, StopRequest, Value, WorkerReport } from "./scenario.ts";

const HOUR_MS = 3_600_000;

type Message = readonly [{ readonly text: string }];

class ScenarioWorker {
  readonly #client: PicoClient;
  readonly #queue: PicoQueue;
  readonly #urgent: PicoQueue;
  readonly #notes: string[] = [];
  readonly #reported: string[] = [];
  readonly #stopping = new AbortController();
  #result: unknown = "done";
  #deliveries = 0;
  #effects = 0;
  #caught = "";

  constructor(private readonly assignment: Assignment) {
    const token = assignment.hasTokenFunction ? () => crypto.randomUUID() : "fixed";
    const tracing: Tracing = assignment.options.hook === undefined ? {} : { attempt: (_, run) => this.#hook(run) };
    this.#client = new PicoClient({ url: assignment.url, token, tracing });
    this.#queue = this.#client.queue(assignment.queue);
    this.#urgent = this.#client.queue(`${assignment.queue}-urgent`);
  }

  async run(): Promise<WorkerReport> {
    const [outcome] = await Promise.allSettled([this.#work()]);
    return {
      queue: this.assignment.queue,
      worker: outcome.status === "fulfilled" ? "returns" : "throws",
      deliveries: this.#deliveries,
      effects: this.#effects,
      caught: this.#caught,
      notes: this.#notes.join(", "),
      reported: this.#reported.toSorted().join(", "),
    };
  }

  stop(): void {
    this.#stopping.abort();
  }

  #work(): Promise<void> {
    const { hook, onErrorThrows, cancelsCoroutines, hasUrgentQueue, ...shared } = this.assignment.options;
    const options = { ...shared, untilEmpty: true, signal: this.#stopping.signal, onError: this.#onError.bind(this) };
    const handler = this.#handle.bind(this);
    const { queues } = this.assignment;
    if (queues !== undefined) return this.#client.work(queues, handler, { ...options, untilEmpty: shared.untilEmpty ?? false });
    return hasUrgentQueue ? this.#client.work([this.#urgent.name, this.#queue.name], handler, options) : this.#queue.work(handler, options);
  }

  #onError(error: unknown, job: QueueMessage | null): void {
    if (job === null) this.#reported.push("outage");
    else this.#reported.push(error instanceof JobWarning ? "warning" : "failure");
    if (this.assignment.options.onErrorThrows) throw error;
  }

  async #hook(run: () => Promise<void>): Promise<void> {
    const { hook } = this.assignment.options;
    if (hook === "throws before") throw new Error("in the hook");
    await run().catch(() => this.#notes.push("the hook saw an error"));
    if (hook === "throws after") throw new Error("in the hook");
  }

  async #handle(job: QueueMessage): Promise<unknown> {
    this.#deliveries += 1;
    await this.#performAll(job, (job.json() as Action[] | null) ?? this.assignment.handler);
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
      case "time out": {
        const step = this.#perform(job, { ...action, do: "step" });
        if (this.#deliveries > 1) return step;
        while (this.#effects === 0) await delay(10);
        await Promise.race([step, delay(10)]);
        return this.#performAll(job, action.fallback);
      }
      case "await the result":
        return this.#queue.job(job.ref).result();
      case "concurrent steps":
        return Promise.all(Array.from({ length: action.count }, (_, index) => this.#perform(job, { do: "step", name: `item ${index}` })));
      case "sleep":
        return job.sleep(action.name, action.ms);
      case "next": {
        const { rejects } = action;
        if (rejects !== undefined) setBodyParser(job, (body) => checkMessage(body as Message, rejects));
        const message = await job.next<Message>(action.name, action.ms as number);
        return this.#notes.push(message === undefined ? "timeout" : `took ${message[0].text}`);
      }
      case "misuse next": {
        const next = job.next("message", HOUR_MS);
        if (action.beside === "nothing") return;
        const rivals = { step: () => job.step("rival", () => 1), sleep: () => job.sleep("rival", HOUR_MS), timer: () => delay(10) };
        return Promise.race([next, rivals[action.beside]()]);
      }
      case "leave a loser": {
        const losers = {
          sleep: () => job.sleep("loser", action.ms),
          wait: () => job.waitFor("loser", action.ms),
          call: () => job.call("loser", this.#queue, [], { delayMs: action.ms }),
        };
        await Promise.race([losers[action.loser](), job.sleep("winner", 0)]);
        return this.#performAll(job, action.sequel);
      }
      case "report":
        return job.report(build(action.value));
      case "throw":
        throw new Error("declined");
      case "snooze once":
        if (this.#deliveries === 1) throw new SnoozeError(100);
        return;
      case "pause the key":
        return this.#client.queue(job.queue).pauseKey(job.key, action.ms);
      case "note the paused keys":
        return this.#notes.push(`paused: [${(await this.#queue.keys()).paused.map(({ key }) => key).join(" ")}]`);
      case "cancel the job":
        return this.#queue.job(job.ref).cancel();
      case "stop the worker":
        return this.stop();
      case "set the result":
        this.#result = build(action.value);
        return;
      case "await extensions":
        return fetch(`${this.assignment.url}/extensions`);
      case "await the runner":
        return fetch(`${this.assignment.url}/running/${job.ref}`);
      case "pause":
        return delay(action.ms);
      case "end with a cancellable call":
        return delay(3_600_000, undefined, { signal: job.signal });
      case "await a failure":
        while (!this.#reported.includes("failure")) await delay(10);
        return;
      case "note":
        return this.#notes.push(action.text);
      case "await a note":
        while (this.#notes.length === 0) await delay(10);
        return;
      case "send":
        return (action.to === "urgent" ? this.#urgent : this.#queue).send(action.handler);
      case "call": {
        const { do: _, name, handler, queue = this.#queue.name, isUrgent, ...options } = action;
        return this.#notes.push(await job.call<string>(name, isUrgent ? this.#urgent : this.#client.queue(queue), handler, options));
      }
      case "change":
        return this.#performAll(job, [this.#deliveries === 1 ? action.before : action.after]);
      case "call each": {
        const children = action.lists.at(this.#deliveries === 1 ? 0 : -1) ?? [];
        const ends = await job.callEach(action.name, this.#queue, children);
        return this.#notes.push(`[${ends.map((end) => (end.status === "fulfilled" ? end.value : end.reason.reason)).join(" ")}]`);
      }
      case "note the id": {
        const header = (wanted: string): string => Buffer.from(job.headers.find(({ name }) => name === wanted)?.value ?? []).toString();
        return this.#notes.push(header("pico-message-id").replace(header("pico-parent"), "PARENT"));
      }
      case "note the priority": {
        const header = job.headers.find(({ name }) => name === "pico-priority")?.value;
        return this.#notes.push(`${job.priority} (header ${header ? Buffer.from(header) : "none"})`);
      }
      case "note the digests":
        for (const step of await this.#queue.job(job.ref).steps({ calls: true })) {
          if (step.type === "call") this.#notes.push([step.name, ...(step.value.digests ?? [])].join(" "));
        }
        return;
      case "catch and rethrow":
        return this.#performAll(job, action.body).catch((error: unknown) => {
          this.#caught = String(error);
          throw error;
        });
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

function checkMessage(message: Message, rejectedText: string): Message {
  if (message[0].text === rejectedText) throw new Error("invalid message");
  return message;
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

const workers = new Map<string, ScenarioWorker | BatchScenarioWorker>();
for await (const line of console) {
  if (line === "") continue;
  const request: Assignment | StopRequest = JSON.parse(line);
  if ("stop" in request) {
    workers.get(request.stop)?.stop();
    continue;
  }
  const worker = request.batch === undefined ? new ScenarioWorker(request) : new BatchScenarioWorker(request);
  workers.set(request.queue, worker);
  void worker.run().then((report) => console.log(JSON.stringify(report)));
}
process.exit(0);
