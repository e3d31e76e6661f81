/**
 * The queues of the model, and the streams that they read. The streams are not predicted but observed, with plain reads that involve no
 * queue. Every new record must have a reason, though, and so must every record that is trimmed or thinned away.
 */
import { succeeded } from "./api.ts";
import { CallModel } from "./calls/rules.ts";
import { expectEqual, fail } from "./difference.ts";
import { FINISHED_STREAMS, FinishedModel } from "./finished/rules.ts";
import { QueueModel } from "./rules.ts";

export class World {
  queues = new Map();
  streams = new Map();
  /** Records that a send or a move should have appended, and that have not been seen yet. */
  expected = [];
  /** The `GroupModel` of the consumer group on the source of "jobs", while there is one. */
  group = null;
  finished = new FinishedModel();
  calls = new CallModel();
  /** The records that the queues have trimmed or thinned away since the streams of finished jobs were last observed. */
  #removedByQueues = [];
  #observedVersion = null;

  constructor(readonly node) {}

  get nowMs() {
    return this.node.clock.nowMs();
  }

  /** `partitions` is null for a plain stream. */
  watch(name, { partitions = null, retentionMs = Number.POSITIVE_INFINITY } = {}) {
    if (this.streams.has(name)) return;
    const segments = partitions === null ? [null] : Array.from({ length: partitions }, (_, index) => index);
    this.streams.set(name, { name, retentionMs, records: [], parts: segments.map((segment) => ({ segment, next: 0 })) });
  }

  addQueue(name, settings) {
    const queue = new QueueModel(this, name, settings);
    this.queues.set(name, queue);
    this.watch(settings.source);
    this.watch(settings.deadLetters);
    if (settings.start === "now") return queue;
    for (const record of this.streams.get(settings.source).records) if (!record.isRemoved) this.#offer(queue, record);
    // A queue that is created again may get both a job and its copy from before, or only the copy. The model leaves out their steps.
    queue.hasOldCopies = queue.jobs.some(({ origin }) => "pico-first-ref" in origin.headers);
    return queue;
  }

  expectRecord(stream, body) {
    this.expected.push({ stream, body });
  }

  /** `mayRemove` tells which records the step itself has removed. */
  async observe(mayRemove = (_record) => false) {
    if (this.#observedVersion === this.node.version) return;
    this.#observedVersion = this.node.version;
    // A parent that a redrive has moved has not ended, although its copy is still to be observed.
    if (this.expected.length === 0) this.calls.update();
    const { sources, finished = [] } = Object.groupBy(this.streams.values(), ({ name }) =>
      FINISHED_STREAMS.includes(name) ? "finished" : "sources",
    );
    for (const stream of sources) {
      for (const part of stream.parts) await this.#observePart(stream, part, mayRemove);
    }
    for (const queue of this.queues.values()) queue.noteRemovals();
    this.calls.update();
    // These come last, because the model learns of some endings from the other streams.
    for (const stream of finished) {
      for (const part of stream.parts) await this.#observePart(stream, part, mayRemove);
    }
    for (const record of this.#removedByQueues.splice(0)) this.finished.checkNotNeeded(record);
  }

  async #observePart(stream, part, mayRemove) {
    const path = `${stream.name}?${part.segment === null ? "" : `partition=${part.segment}`}`;
    const { status, headers } = await this.node.request("HEAD", path);
    const next = status === 404 ? 0 : Number(headers.get("pico-next-seq"));
    const start = status === 404 ? Number.POSITIVE_INFINITY : Number(headers.get("pico-start-seq"));
    // Thinning leaves gaps, which only a read shows. Like a trim, it takes a command.
    const from = part.commandCount === this.node.commandCount ? Math.max(part.next, start) : start;
    part.commandCount = this.node.commandCount;
    const reads = next > from ? await this.#read(path, from, next) : [];
    for (const record of stream.records.filter(({ isRemoved, segment }) => !isRemoved && segment === part.segment)) {
      const read = reads.find(({ seq }) => seq === record.offset);
      if (read !== undefined) {
        expectEqual("a record never changes", record.body, contentOf(read), record.content);
      } else if (record.offset < start || record.offset >= from) {
        record.isRemovedByUser = mayRemove(record) || this.nowMs - record.timestamp > stream.retentionMs;
        if (!record.isRemovedByUser) this.#checkNotNeeded(record);
        record.isRemoved = true;
        record.isThinned = record.offset >= start;
      }
    }
    // A tick that comes after retention has removed the previous one is not its duplicate.
    for (const queue of this.queues.values()) queue.noteRemovals();
    for (const read of reads) if (read.seq >= part.next) this.#addRecord(stream, part.segment, read);
    part.next = next;
  }

  async #read(path, from, end) {
    const reads = [];
    for (let next = from; next < end; ) {
      const page = await this.node.request("GET", `${path}&seq=${next}`);
      reads.push(...succeeded("read", page));
      next = Number(page.headers.get("pico-next-seq"));
    }
    return reads;
  }

  #checkNotNeeded(record) {
    this.#removedByQueues.push(record);
    if (record.stream.isLeftToRetention) fail("a default trim yields to a retention", `${record.stream.name} has lost ${record.body}`);
    if (record.stream.name === "/jobs" && this.group?.mustKeep(record))
      fail("a trim waits for a consumer group", `/jobs has lost ${record.body}`);
    for (const queue of this.queues.values()) {
      const needing = [
        ...queue.unfinished.filter((job) => job.record === record),
        ...queue.inState("dead").filter((job) => job.letter === record),
      ];
      for (const job of needing) fail("own trims lose no job", `${record.stream.name} has lost ${job.name}, which "${queue.name}" needs`);
    }
  }

  #addRecord(stream, segment, read) {
    const { seq, timestamp, key, body, headers = [] } = read;
    const byName = Object.fromEntries(headers.map(({ name, value }) => [name, value]));
    const record = {
      stream,
      segment,
      offset: seq,
      timestamp,
      key,
      body,
      headers: byName,
      content: contentOf(read),
      isRemoved: false,
    };
    stream.records.push(record);
    const index = this.expected.findIndex((expected) => expected.stream === stream.name && expected.body === body);
    if (index >= 0) this.expected.splice(index, 1);
    else if (FINISHED_STREAMS.includes(stream.name)) this.finished.add(record);
    else if ("pico-dead-queue" in byName) this.#addLetter(record);
    else this.#addTick(record);
    for (const queue of this.queues.values()) if (queue.settings.source === stream.name) this.#offer(queue, record);
  }

  /** A child, a tick or a moved job is only for the queue that it names, if that has the same source. */
  #offer(queue, record) {
    const [source, name] = JSON.parse(record.headers["pico-queue"] ?? "[]");
    if (source !== queue.settings.source || name === queue.name) queue.add(record);
  }

  #addLetter(letter) {
    const { headers, body } = letter;
    const isOrigin = ({ origin }) =>
      origin.body === body &&
      String(origin.offset) === headers["pico-dead-seq"] &&
      String(origin.timestamp) === headers["pico-dead-timestamp"];
    const job = this.queues
      .get(headers["pico-dead-queue"])
      ?.jobs.find((job) => isOrigin(job) && job.letter === null && job.state !== "waiting" && job.state !== "leased");
    if (job === undefined) fail("a job has one end", `${letter.stream.name} has a letter of ${body}, which has not died`);
    expectEqual("a letter's attempts", job.name, Number(headers["pico-dead-attempts"]), job.attempts);
    job.letter = letter;
  }

  #addTick({ stream, headers, body }) {
    const atMs = headers["pico-scheduled-at"];
    const isRepeated =
      stream.records.filter((other) => other.headers["pico-scheduled-at"] === atMs && !("pico-first-ref" in other.headers)).length > 1;
    if (atMs === undefined || isRepeated) fail("no record without a reason", `${stream.name} has an unexpected record of ${body}`);
  }
}

function contentOf({ timestamp, key, body, headers }) {
  return { timestamp, key, body, headers };
}
