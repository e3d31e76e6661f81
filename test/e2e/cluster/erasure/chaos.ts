/**
 * Runs three nodes, and erases keys from a topic with a table again and again. Meanwhile writers go on, the topic is split and merged,
 * a queue runs each record as a job, and nodes get `kill -9` at random moments.
 *
 *   bun test/e2e/cluster/erasure/chaos.ts [--seconds N] [--seed N]
 *
 * It lasts `--seconds`, and at least one erasure, which takes over a minute. Each record's body is a marker that no other has. After
 * "unreadable", no node and no snapshot may return an erased marker. After "gone", no object in the bucket may have one.
 */
import { parseArgs } from "node:util";
import { type ErasureMilestone, PicoClient, type PicoTopic, StreamError } from "../../../../src/client/index.ts";
import { hasReached } from "../../../../src/client/pico/erasure.ts";
import { JOB_HEADERS } from "../../../../src/wire/jobs.ts";
import { eventually } from "../../../support/eventually.ts";
import { findMarkers } from "../../../support/marker-search.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import { problemsOf } from "../problems-of.ts";
import { NodeFaults } from "../topics/node-faults.ts";
import { SEGMENTS_MAX } from "../topics/operator.ts";
import { TopicRequests } from "../topics/topic-requests.ts";
import { BucketCopy } from "./bucket-copy.ts";
import { findErased, findMissing, Ledger } from "./ledger.ts";
import { QueueCopies } from "./queue-copies.ts";

const TOPIC = "/people";
const WRITER_COUNT = 3;
const KEYS_PER_WRITER = 10;
const WRITE_PAUSE_MS_MAX = 300;
const RECORDS_BEFORE_ERASURE = 100;
const CALM_MS_MAX = 20_000;
const RESHAPE_PAUSE_MS_MAX = 20_000;
const POLL_MS = 100;
const PROGRESS_MS_MAX = 10 * 60_000;
const COPIES_MS_MAX = 60_000;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX, pauseMsMax: 500 };

class ErasureChaos {
  readonly #random: SeededRandom;
  readonly #faults: NodeFaults;
  readonly #ledger = new Ledger();
  /** One for each node. */
  readonly #clients: readonly PicoClient[];
  readonly #copies: QueueCopies;
  readonly #erased = new Set<string>();
  readonly #problems = { unreadable: [] as string[], gone: [] as string[], kept: [] as string[] };
  #erasureCount = 0;
  #isOver = false;

  constructor(private readonly chaos: ChaosRun) {
    this.#random = new SeededRandom(chaos.seed);
    this.#faults = new NodeFaults(chaos.cluster, this.#random);
    this.#clients = chaos.cluster.portsFrom(1).map((port) => new PicoClient({ url: `http://127.0.0.1:${port}`, retry: RETRY }));
    this.#copies = new QueueCopies(this.#clients);
  }

  async run(): Promise<void> {
    const { verdicts, seconds } = this.chaos;
    await this.#anyNode().create({ segments: { min: 1, max: SEGMENTS_MAX } });
    await this.#anyNode().updateSettings({ files: "iceberg", filesIntervalMs: 5000 });
    await this.#copies.create(this.#anyClient(), TOPIC);
    const stopping = new AbortController();
    const working = this.#copies.work(stopping.signal);
    const endMs = performance.now() + seconds * 1000;
    const runProblems = await Promise.all([
      ...Array.from({ length: WRITER_COUNT }, (_, writer) => this.#repeat(() => this.#write(writer))),
      this.#repeat(() => this.#reshape()),
      this.#repeat(() => this.#kill()),
      this.#repeat(async () => {
        await this.#erase();
        this.#isOver ||= performance.now() >= endMs;
      }),
    ]);
    verdicts.judge("every erasure becomes gone, whatever is killed", runProblems.flat());
    verdicts.judge("after unreadable, no read, search, snapshot or job has an erased record", this.#problems.unreadable);
    verdicts.judge("after gone, no object has an erased record", this.#problems.gone);
    verdicts.judge("every other record keeps its place, time and order", this.#problems.kept);
    verdicts.judge("the table has every other record, and no erased one has come back", await problemsOf(() => this.#checkAtRest()));
    verdicts.judge("every other job has its steps, its result and its records", await problemsOf(() => this.#checkJobs()));
    stopping.abort();
    await working;
    const faultCounts = [...this.#faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ");
    console.log(`${this.#erasureCount} erasures of ${this.#erased.size} among ${this.#ledger.recordCount} records; ${faultCounts}`);
  }

  /** The first error ends the run. */
  async #repeat(act: () => Promise<void>): Promise<readonly string[]> {
    const problems = await problemsOf(async () => {
      while (!this.#isOver) await act();
      return [];
    });
    this.#isOver = true;
    return problems;
  }

  async #write(writer: number): Promise<void> {
    const key = keyOf(writer, this.#random.below(KEYS_PER_WRITER));
    const marker = this.#ledger.noteSent(key);
    const headers = [{ name: JOB_HEADERS.output, value: "true" }];
    const result = await this.#anyNode().append({ key, headers, body: marker }).catch(nullIfOutcomeUnknown);
    for (const { segment, start, timestampMs } of result?.parts ?? []) {
      if (start !== null && timestampMs !== null) this.#ledger.noteAcknowledged(marker, segment, start, timestampMs);
    }
    await Bun.sleep(this.#random.below(WRITE_PAUSE_MS_MAX));
  }

  async #reshape(): Promise<void> {
    await Bun.sleep(this.#random.below(RESHAPE_PAUSE_MS_MAX));
    using topic = new TopicRequests(this.chaos.cluster.portsFrom(1), TOPIC);
    const [first, second] = (await topic.layout()).segments.toSorted((left, right) => (left.lo ?? 0) - (right.lo ?? 0));
    if (first === undefined) return;
    await topic.reshape(second === undefined || this.#random.below(2) === 0 ? { split: first.id } : { merge: [first.id, second.id] });
  }

  async #kill(): Promise<void> {
    await Bun.sleep(this.#random.below(CALM_MS_MAX));
    await this.#faults.restartFenced();
    const nodeId = 1 + this.#random.below(this.#clients.length);
    await this.#faults.inject(this.#random.pick(["kill -9", "kill -9 until fenced"] as const), nodeId);
  }

  async #erase(): Promise<void> {
    const ledger = this.#ledger;
    const { endpoint } = this.chaos.store;
    const recordsMin = ledger.recordCount + RECORDS_BEFORE_ERASURE;
    await this.#until("the writers go on", async () => ledger.recordCount >= recordsMin);
    const keys = Array.from({ length: WRITER_COUNT }, (_, writer) => keyOf(writer, this.#random.below(KEYS_PER_WRITER)));
    for (const marker of await ledger.noteErasure(keys, () => this.#start(keys))) this.#erased.add(marker);

    await this.#untilMilestone("unreadable");
    const [bucket] = await Promise.all([BucketCopy.take(endpoint), ...this.#clients.map((client, at) => this.#checkNode(client, at + 1))]);
    this.#problems.unreadable.push(...findErased(this.#erased, bucket.searchSnapshots()));

    await this.#untilMilestone("gone");
    this.#problems.gone.push(...findErased(this.#erased, (await BucketCopy.take(endpoint)).searchAll()));
    this.#erasureCount += 1;
  }

  /** If the response is lost, the next request waits for the erasure that it may have started. */
  async #start(keys: readonly string[]): Promise<void> {
    const request = () => this.#anyNode().erase(keys, { until: "started" }).catch(nullIfOutcomeUnknown);
    await this.#until("an erasure starts", async () => (await request()) !== null);
  }

  async #untilMilestone(milestone: ErasureMilestone): Promise<void> {
    await this.#until(`the erasure is ${milestone}`, async () => {
      const status = await this.#anyNode().erasureStatus();
      return status !== null && hasReached(status, milestone);
    });
  }

  async #checkNode(client: PicoClient, nodeId: number): Promise<void> {
    const kept = this.#ledger.keptMarkers();
    const records = await Array.fromAsync(client.topic(TOPIC).records({ live: "off" }));
    const read = new Map([[`a read through node ${nodeId}`, new Set(records.map((record) => record.text()))]]);
    const matches = new Map([[`a search through node ${nodeId}`, await this.#search(nodeId)]]);
    const copies = await this.#copies.read(client, this.#erased);
    this.#problems.unreadable.push(...[read, matches, copies].flatMap((found) => findErased(this.#erased, found)));
    this.#problems.kept.push(...this.#ledger.findChanges(kept, records), ...findMissing(kept, matches));
  }

  /** Returns the markers of all matches. */
  async #search(nodeId: number): Promise<Set<string>> {
    using topic = new TopicRequests(this.chaos.cluster.portsFrom(nodeId), TOPIC);
    const markers = new Set<string>();
    for (let cursor: string | null = ""; cursor !== null; ) {
      const query = new URLSearchParams({ text: "mark-", ...(cursor === "" ? {} : { cursor }) });
      const { body } = await topic.send({ method: "GET", path: `/_sys/search${TOPIC}?${query}` }, 200);
      for (const marker of findMarkers(body)) markers.add(marker);
      cursor = (JSON.parse(body.toString()) as { next: string | null }).next;
    }
    return markers;
  }

  async #checkAtRest(): Promise<string[]> {
    await this.#faults.restartFenced();
    await this.#anyNode().flushFiles();
    const bucket = await BucketCopy.take(this.chaos.store.endpoint);
    return [...findMissing(this.#ledger.keptMarkers(), bucket.searchCurrentSnapshot()), ...findErased(this.#erased, bucket.searchAll())];
  }

  async #checkJobs(): Promise<string[]> {
    await eventually("every job has run", () => this.#copies.isIdle(this.#anyClient()), PROGRESS_MS_MAX);
    let losses: string[] = [];
    // The queue appends its letters and its finished jobs shortly after their ends.
    const hasNoLosses = async (): Promise<boolean> => {
      losses = await this.#copies.findLosses(this.#anyClient(), this.#ledger.keptMarkers());
      return losses.length === 0;
    };
    const problems = await problemsOf(() => eventually("every job has its copies", hasNoLosses, COPIES_MS_MAX).then(() => []));
    return [...problems, ...losses];
  }

  async #until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const poll = async (): Promise<boolean> => {
      if (this.#isOver) throw new Error(`the run has ended before ${what}`);
      await Bun.sleep(POLL_MS);
      return condition();
    };
    await eventually(what, poll, PROGRESS_MS_MAX);
  }

  #anyNode(): PicoTopic {
    return this.#anyClient().topic(TOPIC);
  }

  #anyClient(): PicoClient {
    return this.#random.pick(this.#clients);
  }
}

function keyOf(writer: number, keyNumber: number): string {
  return `person-${writer}-${keyNumber}`;
}

function nullIfOutcomeUnknown(error: unknown): null {
  if (error instanceof StreamError && error.isOutcomeUnknown) return null;
  throw error;
}

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });

process.exit(await runChaos({ title: "erasure chaos:", flags }, (chaos) => new ErasureChaos(chaos).run()));
