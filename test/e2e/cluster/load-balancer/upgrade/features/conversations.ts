/**
 * Messages that the old client sends to an ordered queue in every phase. No job may begin to wait for the next one while an old node runs.
 * Afterwards, the first job of each key takes them all, and waits for one more through the restart of all nodes.
 */
import { deepStrictEqual, strictEqual } from "node:assert";
import type { QueueMessage } from "../../../../../../src/client/index.ts";
import { NEXT_SUFFIX, STEPS_VERSION } from "../../../../../../src/wire/jobs.ts";
import { eventually } from "../../../../../support/eventually.ts";
import type { PostgresCluster } from "../../../postgres-cluster.ts";
import { DAY_MS } from "../application.ts";
import { BATCH_MS_MAX, type Clients, type Leftover, problemsOfOutputs } from "../leftover.ts";
import type { Rollout } from "../rollout.ts";

const QUEUE = "conversations";
const KEYS = ["ann", "bob"];
const LAST_MESSAGE = "bye";
const POLL_MS = 250;

export class Conversations implements Leftover {
  readonly claim = "no job waits for the next one beside an old node, and afterwards one takes the old client's messages in order";
  /** By key, in the order of the sends. */
  readonly #sent = new Map(KEYS.map((key) => [key, [] as { readonly text: string; readonly ref: string }[]]));
  readonly #problems: string[] = [];

  constructor(
    private readonly clients: Clients,
    private readonly cluster: PostgresCluster,
    private readonly rollout: Rollout,
  ) {}

  async create(): Promise<void> {
    await this.clients.old.queue(QUEUE).create({ ordered: true });
  }

  async add(): Promise<void> {
    for (const [key, sent] of this.#sent) await this.#send(key, `message ${sent.length}`);
    if (this.rollout.idsOf("old").length > 0) {
      for (const nodeId of this.rollout.idsOf("new")) await this.#checkGate(nodeId);
      return;
    }
    const areAsleep = async (): Promise<boolean> => {
      const { ready, leased, delayed } = await this.clients.new.queue(QUEUE).describe();
      return ready + leased === 0 && delayed === KEYS.length;
    };
    await this.#whileWorking(() => eventually("the conversations wait for their last messages", areAsleep, BATCH_MS_MAX, POLL_MS));
  }

  async finish(): Promise<string[]> {
    for (const key of KEYS) await this.#send(key, LAST_MESSAGE);
    const received = await this.clients.old.queue(QUEUE).receive({ waitMs: 2000 });
    if (received.length > 0) this.#problems.push("an old worker has got a job that waits for the next one");
    // A taken job has the result of its taker.
    const outputs = [...this.#sent.values()].flatMap((sent) =>
      sent.map(({ ref }) => ({ queue: QUEUE, ref, result: sent.map(({ text }) => text), progress: [] })),
    );
    const problems = await this.#whileWorking(() => problemsOfOutputs(this.clients, outputs));
    for (const [first, ...taken] of this.#sent.values()) {
      for (const { ref } of taken) {
        const { outcome, takenBy } = await this.clients.new.queue(QUEUE).job(ref).describe();
        deepStrictEqual({ outcome, takenBy }, { outcome: "taken", takenBy: first?.ref });
      }
    }
    return [...this.#problems, ...problems];
  }

  async #send(key: string, text: string): Promise<void> {
    const ref = await this.clients.old.queue<{ text: string }>(QUEUE).send({ text }, { key, output: true });
    this.#sent.get(key)?.push({ text, ref });
  }

  /** A worker would wait the refusal out, so this makes the request itself. The queue's coordinator may be of either release. */
  async #checkGate(nodeId: number): Promise<void> {
    const post = (path: string, body: object): Promise<Response> =>
      fetch(`http://127.0.0.1:${this.cluster.portsFrom(nodeId)[0]}/_sys/queues/${QUEUE}${path}`, {
        method: "POST",
        body: JSON.stringify(body),
      });
    const received = await post("/receive", { max: 1, waitMs: 10_000, stepsVersion: STEPS_VERSION });
    strictEqual(received.status, 200);
    const { messages } = await received.json();
    const [{ ref, receipt }] = messages;
    const step = { type: "wait", name: `too early${NEXT_SUFFIX}`, ms: DAY_MS, forNext: true };
    const { status } = await post(`/messages/${ref}/steps`, { receipt, from: 0, step });
    if (status !== 503) this.#problems.push(`beside an old node, node ${nodeId} has responded with ${status} to the start of a next`);
    strictEqual((await post("/settle", { release: [receipt] })).status, 200);
  }

  async #whileWorking<Result>(wait: () => Promise<Result>): Promise<Result> {
    const stopping = new AbortController();
    const onError = (error: unknown): void => console.log(`  a worker of ${QUEUE} has reported ${error}`);
    const working = this.clients.new.queue<{ text: string }>(QUEUE).work(converse, { concurrency: 2, onError, signal: stopping.signal });
    const [result] = await Promise.all([wait().finally(() => stopping.abort()), working]);
    return result;
  }
}

async function converse(job: QueueMessage<{ text: string }>): Promise<(string | undefined)[]> {
  const texts: (string | undefined)[] = [job.json().text];
  while (texts.at(-1) !== LAST_MESSAGE) texts.push((await job.next(`message ${texts.length}`, DAY_MS))?.text);
  return texts;
}
