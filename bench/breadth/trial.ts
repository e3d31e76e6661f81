/** One run of some work at one size: its events, the ways to measure it, and the checks that it was done. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { PicoClient, PicoQueue } from "../../src/client/index.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { appendBatch, encodeBatch } from "../topics/requests.ts";
import { type ShopEvent, type Tally, tallyOf } from "./events.ts";
import type { BreadthNode } from "./node.ts";
import type { Finished, Project, Runtime } from "./project.ts";
import type { Cost } from "./row.ts";

export const BATCH_EVENTS = 1000;
export const PARTITIONS = 4;

/** The result of a task in `programs/`. Its CPU time leaves out the start of the program, and the loading of its events. */
interface TaskReport extends Tally {
  readonly cpuSeconds: number;
}

export class Trial {
  static #count = 0;
  /** The name of this run's stream, topic or queue. */
  readonly name: string = `events-${Trial.#count++}`;
  readonly client: PicoClient;

  constructor(
    readonly project: Project,
    readonly node: BreadthNode,
    readonly events: readonly ShopEvent[],
  ) {
    this.client = new project.Client({ url: node.url() });
  }

  get size(): number {
    return this.events.length;
  }

  get streamUrl(): string {
    return `${this.node.url()}/${this.name}`;
  }

  get queue(): PicoQueue<ShopEvent> {
    return this.client.queue(this.name);
  }

  /** The events in requests of a thousand. */
  get batches(): ShopEvent[][] {
    return Array.from({ length: Math.ceil(this.size / BATCH_EVENTS) }, (_, at) =>
      this.events.slice(at * BATCH_EVENTS, (at + 1) * BATCH_EVENTS),
    );
  }

  /** Returns the path of a file with the events. */
  async file(format: "jsonl" | "csv" | "parquet" = "jsonl"): Promise<string> {
    const path = this.project.path(`events-${this.size}.${format}`);
    if (existsSync(path)) return path;
    if (format === "jsonl") await Bun.write(path, `${this.events.map((event) => JSON.stringify(event)).join("\n")}\n`);
    else await this.runTask("Python", "with_duckdb", "convert", { output: path });
    return path;
  }

  async createStream(): Promise<void> {
    await this.client.stream(`/${this.name}`).create({ contentType: "application/json" });
  }

  async createTopic(): Promise<void> {
    await this.client.topic(`/${this.name}`).create({ contentType: "application/json", partitions: PARTITIONS });
  }

  async fillStream(): Promise<void> {
    await this.createStream();
    await this.#append();
  }

  async fillTopic(): Promise<void> {
    await this.createTopic();
    await this.#append();
  }

  async fillQueue(optionsOf: (event: ShopEvent) => { key?: string; id?: string } = () => ({})): Promise<string[]> {
    await this.queue.create();
    const refs: string[] = [];
    for (const batch of this.batches) refs.push(...(await Promise.all(batch.map((event) => this.queue.send(event, optionsOf(event))))));
    return refs;
  }

  /** Measures the node while `work` runs. The client's CPU time is only what `work` reports. */
  async measure(work: () => Promise<Partial<Cost> | undefined>): Promise<Cost> {
    const requestsBefore = await this.node.requestCount();
    await this.node.untilQuiet();
    const cpuSeconds = startCpuMeter(this.node.pid);
    const reported = await work();
    const serverSeconds = cpuSeconds();
    const requests = (await this.node.requestCount()) - requestsBefore;
    return { units: this.size, clientSeconds: 0, serverSeconds, requests, ...reported };
  }

  /** Measures a whole command, with its start. */
  measurePico(words: readonly string[], input?: string): Promise<Cost> {
    const command = [this.project.pico, ...words, "--endpoint", this.node.url()];
    return this.measure(async () => costOfCommand(await this.project.run(command, input)));
  }

  /** Measures a task of a program, which must report that it has handled all events. */
  async measureTask(runtime: Runtime, program: string, task: string, input: object = {}): Promise<Cost> {
    await this.file();
    if (runtime === "Node") await this.project.buildClient();
    return this.measure(async () => {
      const { cpuSeconds, ...tally } = await this.runTask(runtime, program, task, input);
      this.check(tally);
      return { clientSeconds: cpuSeconds };
    });
  }

  async runTask(runtime: Runtime, program: string, task: string, input: object = {}): Promise<TaskReport> {
    const shared = { url: this.node.url(), broker: this.node.address("kafka"), name: this.name, file: await this.file() };
    return JSON.parse(await this.project.runProgram(runtime, program, [task, JSON.stringify({ ...shared, ...input })]));
  }

  check(tally: Tally, events = this.events): void {
    assert.deepEqual(tally, tallyOf(events), "the work has not handled exactly its events");
  }

  /** Checks that each line of the last command's stdout has one of the events. */
  async checkOutput(events = this.events): Promise<void> {
    const lines = await this.project.outputLines();
    this.check(tallyOf(lines.map((line) => ({ cents: /"cents":"?(\d+)/.exec(line)?.[1] ?? Number.NaN }))), events);
  }

  /** Checks that the stream, topic or queue's source has exactly the events. */
  async checkStored(events = this.events, name = this.name): Promise<void> {
    await this.project.run([this.project.pico, "read", name, "--raw", "--endpoint", this.node.url()]);
    await this.checkOutput(events);
  }

  async #append(): Promise<void> {
    for (const batch of this.batches) await appendBatch(this.streamUrl, encodeEvents(batch));
  }
}

/** Returns a binary batch, in which the key of each event is its customer. */
export function encodeEvents(events: readonly ShopEvent[]): Uint8Array<ArrayBuffer> {
  return encodeBatch(events.map((event) => ({ key: Buffer.from(event.customer), headers: [], body: Buffer.from(JSON.stringify(event)) })));
}

export function costOfCommand({ cpuSeconds, peakBytes }: Finished): Pick<Cost, "clientSeconds" | "peakBytes"> {
  return { clientSeconds: cpuSeconds, peakBytes };
}
