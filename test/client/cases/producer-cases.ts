/** Producers over both protocols. */
import { globalSeams } from "../../../src/client/core/environment.ts";
import {
  DurableStreamsClient,
  type Fetch,
  PicoClient,
  type PicoStream,
  type ProducerOptions,
  StreamError,
} from "../../../src/client/index.ts";
import { equal, isTrue } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import { PASS, type TestServer } from "../case-stage.ts";
import { all, type ClientCase, expectError, WAIT_MS_MAX } from "../client-suite.ts";

/** Longer than a case may take, so that time never sends the batch. */
const ENDLESS_LINGER_MS = 600_000;

/** Returns the stream as seen by a program whose clock reads `nowMs`. */
function startAt({ picoUrl }: TestServer, name: string, nowMs: number, fetch = globalSeams.fetch): PicoStream {
  return new PicoClient({ url: picoUrl, seams: { fetch, clock: { ...globalSeams.clock, nowMs: () => nowMs } } }).stream(name);
}

/** Sends every POST twice, like a gateway or browser whose connection breaks before the response. */
const repeatPosts: Fetch = async (url, init) => {
  if (init.method === "POST") await (await globalSeams.fetch(url, init)).arrayBuffer();
  return globalSeams.fetch(url, init);
};

async function textsOf(stream: PicoStream): Promise<readonly (string | null)[]> {
  return (await stream.read()).records.map((record) => record.text());
}

export const producerCases: readonly ClientCase[] = [
  {
    name: "producer: those of many streams share requests, and store each record once through lost responses and a kill",
    async run({ name, ownServer }) {
      const server = await ownServer();
      let sharedCount = 0;
      const fetch: Fetch = async (url, init) => {
        const response = await globalSeams.fetch(url, init);
        const isShared = url.endsWith("/_sys/append") && (init.body?.length ?? 0) > 1;
        if (!isShared || ++sharedCount % 4 !== 0) return response;
        await response.arrayBuffer();
        throw new Error("the response was lost");
      };
      const client = new PicoClient({ url: server.picoUrl, retry: { pauseMsMax: 100, attemptsMax: 1000 }, seams: { fetch } });
      const streams = Array.from({ length: 6 }, (_, index) => client.stream(`${name}/${index}`));
      let isOver = false;
      const write = async (stream: PicoStream) => {
        await stream.create();
        const producer = stream.producer({ id: "p" });
        const texts: string[] = [];
        while (!isOver) {
          const text = `${stream.name} ${texts.length}`;
          await producer.append(text);
          texts.push(text);
        }
        return texts;
      };
      const written = Promise.all(streams.map(write));
      await eventually(() => sharedCount >= 6, WAIT_MS_MAX);
      await server.restart();
      const countAtRestart = sharedCount;
      await eventually(() => sharedCount >= countAtRestart + 6, WAIT_MS_MAX);
      isOver = true;
      const read = async (stream: PicoStream) => (await all(stream.records({ live: "off" }))).map((record) => record.text());
      const expected = await written;
      equal(await Promise.all(streams.map(read)), expected, "records");
    },
  },
  {
    name: "producer: writers that share an id fence each other without losing or duplicating records",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const taken: number[] = [];
      const writers = ["a", "b", "c"].map((letter) => ({
        letter,
        // All start in the same epoch, so a first request may find its sequence number already used.
        producer: stream.producer({ id: "shared", isShared: true, epoch: 0, batchRecordsMax: 3, onBatch: (_, count) => taken.push(count) }),
      }));
      await Promise.all(
        writers.map(async ({ letter, producer }) => {
          for (let index = 0; index < 30; index++) await producer.append(`${letter}${index}`);
          await producer.close();
        }),
      );
      const texts = (await all(stream.records({ live: "off" }))).map((record) => record.text());
      equal(texts.length, 90, "records");
      for (const { letter } of writers) {
        const own = texts.filter((text) => text.startsWith(letter));
        equal(
          own,
          Array.from({ length: 30 }, (_, index) => `${letter}${index}`),
          `records of ${letter}, in order`,
        );
      }
      equal(
        taken.reduce((sum, count) => sum + count, 0),
        90,
        "reported by onBatch",
      );
    },
  },
  {
    name: "producer: a shared id is not reclaimed if a response was lost and the batch may be written",
    async run({ pico, name, proxy }) {
      const stream = pico.stream(name);
      await stream.create();
      let posts = 0;
      let isTakenOver = false;
      const lossy = await proxy("pico", async ({ method }) => {
        if (method !== "POST" || ++posts === 1) return PASS;
        if (posts === 2) return { kind: "lose-answer" };
        // The retry is held here until another writer has taken over the id.
        await eventually(() => isTakenOver, WAIT_MS_MAX);
        return PASS;
      });
      const writer = new PicoClient({ url: lossy.url }).stream(name).producer({ id: "shared", isShared: true });
      await writer.append("first");
      const lost = expectError(writer.append("second"), "fenced");
      await Promise.race([lost, eventually(() => posts === 3, WAIT_MS_MAX)]);
      equal((await stream.head()).tail, 2, "the batch is written");
      await stream.producer({ id: "shared", isShared: true, epoch: 5 }).append("other");
      isTakenOver = true;
      isTrue((await lost).isOutcomeUnknown, "the outcome is unknown");
      equal((await stream.head()).tail, 3, "and not twice");
    },
  },
  {
    name: "producer: a shared id writes no duplicates if every request is resent in transit",
    async run({ server, name }) {
      const stream = new PicoClient({ url: server.picoUrl, seams: { fetch: repeatPosts } }).stream(name);
      await stream.create();
      const producer = stream.producer({ id: "shared", isShared: true });
      for (const text of ["a", "b", "c"]) await producer.append(text);
      equal(await textsOf(stream), ["a", "b", "c"], "records");
    },
  },
  {
    name: "producer: a first batch resent in transit has an unknown outcome if others may have used the epoch",
    async run({ server, name }) {
      const stream = new PicoClient({ url: server.picoUrl, seams: { fetch: repeatPosts } }).stream(name);
      await stream.create();
      const error = await expectError(stream.producer({ id: "p", epoch: 5 }).append("a"), "conflict");
      equal([error.isOutcomeUnknown, error.isRetryable], [true, false], "error details");
      equal(await textsOf(stream), ["a"], "records");
      // `firstSeq` declares that the epoch belongs to this writer.
      const producer = stream.producer({ id: "p", epoch: 6, firstSeq: 0 });
      for (const text of ["b", "c"]) await producer.append(text);
      equal(await textsOf(stream), ["a", "b", "c"], "records of an epoch of its own");
    },
  },
  {
    name: "producer: a shared id with an explicit epoch writes no duplicates if a later request is resent in transit",
    async run({ server, name }) {
      let posts = 0;
      const fetch: Fetch = async (url, init) => {
        if (init.method === "POST" && ++posts === 2) await (await globalSeams.fetch(url, init)).arrayBuffer();
        return globalSeams.fetch(url, init);
      };
      const stream = new PicoClient({ url: server.picoUrl, seams: { fetch } }).stream(name);
      await stream.create();
      const producer = stream.producer({ id: "shared", isShared: true, epoch: 5 });
      for (const text of ["a", "b", "c"]) await producer.append(text);
      equal([await textsOf(stream), producer.epoch], [["a", "b", "c"], 5], "records, epoch");
    },
  },
  {
    name: "producer: messageProducer sends each write as its own request, on a stream of any type",
    async run({ durable, name }) {
      const json = durable.stream(`${name}/json`);
      await json.create({ contentType: "application/json" });
      const next: string[] = [];
      const producer = json.messageProducer({ id: "p", onBatch: (result) => next.push(result.next) });
      await Promise.all(['{"a":1}', "[1,2]", "3"].map((text) => producer.write(text)));
      await producer.close();
      equal((await json.read()).json(), [{ a: 1 }, 1, 2, 3], "values");
      equal([next.length, next.at(-1)], [3, (await json.head()).tail], "a request each");
      const bytes = durable.stream(`${name}/bytes`);
      await bytes.create();
      const other = bytes.messageProducer({ id: "p" });
      await other.append("ab");
      equal((await bytes.read()).text(), "ab", "bytes");
    },
  },
  {
    name: "producer: records queued synchronously form one batch, and each ack has its sequence number",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p" });
      const acks = await Promise.all(["a", "b", { key: "k", body: "c" }].map((record) => producer.append(record)));
      equal(
        acks.map(({ seq, producerSeq }) => [seq, producerSeq]),
        [
          [0, 0],
          [1, 0],
          [2, 0],
        ],
        "first batch",
      );
      equal((await producer.append("d")).producerSeq, 1, "second batch");
      equal([producer.epoch, producer.nextSeq, producer.pendingCount], [0, 2, 0], "state");
      await producer.close();
      equal(
        (await all(stream.records({ live: "off" }))).map((record) => record.text()),
        ["a", "b", "c", "d"],
        "records",
      );
    },
  },
  {
    name: "producer: thousands of writes stay in order, in batches within the limits",
    async run({ pico, name, proxy }) {
      const seen = await proxy("pico", () => ({ kind: "pass" }));
      const stream = new PicoClient({ url: seen.url }).stream(name);
      await stream.create();
      const limits = { batchRecordsMax: 100, batchBytesMax: 1500, queueRecordsMax: 200 };
      const producer = stream.producer({ id: "p", ...limits });
      for (let index = 0; index < 2000; index++) {
        await producer.write(`${index}`);
        isTrue(producer.pendingCount <= limits.queueRecordsMax, "the queue is bounded");
      }
      await producer.flush();
      equal(producer.pendingCount, 0, "flushed");
      await producer.close();
      const records = await all(pico.stream(name).records({ live: "off" }));
      equal(
        records.map((record) => record.text()),
        Array.from({ length: 2000 }, (_, index) => String(index)),
        "records",
      );
      const posts = seen.requests.filter(({ method }) => method === "POST");
      isTrue(
        posts.every(({ body }) => body.length <= limits.batchBytesMax + 5),
        "bytes of a batch",
      );
      isTrue(
        posts.every(({ body }) => new DataView(body.buffer, body.byteOffset).getUint32(1) <= limits.batchRecordsMax),
        "records of a batch",
      );
      equal(
        posts.map(({ headers }) => headers["pico-producer-seq"]),
        posts.map((_, index) => String(index)),
        "sequences",
      );
    },
  },
  {
    name: "producer: a batch that is too large for the server or a gateway is split",
    async run({ durable, name, ownServer, proxy }) {
      const texts = Array.from({ length: 10_000 }, (_, index) => `line ${index} ${"x".repeat(index % 50)}`);
      const server = await ownServer(["--max-request-size", "65536"]);
      const stream = new PicoClient({ url: server.picoUrl }).stream(name);
      await stream.create();
      const taken: number[] = [];
      const producer = stream.producer({ id: "p", batchRecordsMax: 10_000, onBatch: (_, count) => taken.push(count) });
      for (const text of texts) void producer.write(text);
      await producer.close({ closeStream: true });
      equal(
        (await all(stream.records({ live: "off" }))).map((record) => record.text()),
        texts,
        "each once and in order",
      );
      equal([(await stream.head()).isClosed, producer.nextSeq], [true, taken.length], "closed with the last; no sequence is left out");
      // A single oversized record fails, along with the records after it but not those before.
      const other = new PicoClient({ url: server.picoUrl }).stream(`${name}/large`);
      await other.create();
      const mixed = other.producer({ id: "p" });
      const outcomes = await Promise.allSettled(["a", "b".repeat(70_000), "c"].map((text) => mixed.append(text)));
      equal(
        outcomes.map(({ status }) => status),
        ["fulfilled", "rejected", "rejected"],
        "outcomes",
      );
      await expectError(mixed.flush(), "payload_too_large");
      // A resumed batch may already be stored whole. If it were split, the first half would count as a duplicate and the second would
      // be written twice.
      const settling = other.producer({ id: "q", firstSeq: 0 });
      const halves = ["a", "b"].map((letter) => expectError(settling.append(letter.repeat(40_000)), "payload_too_large"));
      await Promise.all(halves);
      equal((await other.head()).tail, 1, "nothing of it was sent");

      // Gateways accept 1 MiB by default. A full batch must fit, including its framing.
      const gateway = await proxy("durable", () => ({ kind: "pass" }));
      const json = new DurableStreamsClient({ url: gateway.url }).stream(name);
      await durable.stream(name).create({ contentType: "application/json" });
      const values = json.jsonProducer({ id: "p" });
      for (let index = 0; index < 2500; index++) await values.write("x".repeat(1100));
      await values.close();
      const sizes = gateway.requests.map(({ body }) => body.length);
      isTrue(Math.max(...sizes) > 1_000_000 && Math.max(...sizes) <= 1_048_576, `bytes of a batch: ${sizes}`);
    },
  },
  {
    name: "producer: unawaited writes fail with queue_full beyond the limit",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p", queueRecordsMax: 1000 });
      const outcomes = await Promise.allSettled(Array.from({ length: 11_002 }, (_, index) => producer.write(`${index}`)));
      const rejected = outcomes.filter((outcome) => outcome.status === "rejected");
      equal(rejected.length, 2, "1,000 are queued, 10,000 wait");
      isTrue(
        rejected.every(({ reason }) => reason instanceof StreamError && reason.code === "queue_full"),
        "queue_full",
      );
      await producer.close();
      equal((await stream.head()).tail, 11_000, "all others are there");
    },
  },
  {
    name: "producer: a record larger than the batch and queue limits is sent alone",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p", batchBytesMax: 10, queueBytesMax: 10 });
      await Promise.all([producer.write("a"), producer.write("b".repeat(100)), producer.write("c")]);
      await producer.close();
      equal(
        (await stream.read()).records.map(({ body }) => body?.length),
        [1, 100, 1],
        "records",
      );
    },
  },
  {
    name: "producer: lingerMs delays a batch until it is full, flushed or closed",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p", lingerMs: ENDLESS_LINGER_MS, batchRecordsMax: 3 });
      const first = [producer.append("a")];
      await new Promise((resolve) => setTimeout(resolve, 20));
      first.push(producer.append("b"), producer.append("c"));
      equal(
        (await Promise.all(first)).map(({ producerSeq }) => producerSeq),
        [0, 0, 0],
        "a full batch is sent immediately",
      );
      await producer.write("d");
      equal((await stream.head()).tail, 3, "waits");
      await producer.flush();
      equal((await stream.head()).tail, 4, "flushed");
      await producer.write("e");
      await producer.close();
      equal((await stream.head()).tail, 5, "closed");
    },
  },
  {
    name: "producer: a higher epoch fences a lower one, whose error reports the new epoch",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const old = stream.producer({ id: "p", epoch: 1 });
      await old.append("a");
      await stream.producer({ id: "p", epoch: 3 }).append("b");
      const waiting = old.append("c");
      const error = await expectError(waiting, "fenced");
      equal([error.status, error.facts, error.wireCode, error.isRetryable], [403, { producerEpoch: 3 }, "fenced", false], "error");
      const later = [old.write("d"), old.append("d"), old.flush(), old.close()].map((call) => expectError(call, "fenced"));
      for (const same of await Promise.all(later)) isTrue(same === error, "the same");
      equal((await stream.head()).tail, 2, "nothing of it is there");
    },
  },
  {
    name: "producer: claim moves above the stream's epoch, but only on the first request",
    async run({ pico, durable, name }) {
      const stream = pico.stream(name);
      await stream.create();
      await stream.producer({ id: "p", epoch: 7 }).append("a");
      const claiming = stream.producer({ id: "p", claim: true });
      equal((await claiming.append("b")).seq, 1, "written");
      isTrue(claiming.epoch > 7 && claiming.nextSeq === 1, "epoch");
      // As if the clock had moved back: the stream's epoch is higher than the one that the writer generates.
      const high = 2 ** 52;
      await stream.producer({ id: "p", epoch: high }).append("c");
      const other = durable.stream(name).producer({ id: "p", claim: true });
      await other.append("d");
      equal([other.epoch, other.nextSeq], [high + 1, 1], "over the other protocol");
      // A writer that is fenced after its first request stays fenced.
      await expectError(claiming.append("e"), "fenced");
      equal((await stream.head()).tail, 4, "records");
    },
  },
  {
    name: "producer: with claim, each restart of a writer can write",
    async run({ server, name }) {
      const first = startAt(server, name, 1000);
      await first.create();
      await first.producer({ id: "p", claim: true }).append("a");
      await startAt(server, name, 2000).producer({ id: "p", claim: true }).append("b");
      equal(await textsOf(first), ["a", "b"], "records");
    },
  },
  {
    name: "producer: with claim, a retried first request is not mistaken for a duplicate from the previous run",
    async run({ server, name }) {
      const first = startAt(server, name, 1000);
      await first.create();
      await first.producer({ id: "p", claim: true }).append("a");
      let posts = 0;
      const fetch: Fetch = (url, init) => {
        posts += 1;
        return posts === 1 ? Promise.reject(new Error("connection reset")) : globalSeams.fetch(url, init);
      };
      await startAt(server, name, 2000, fetch).producer({ id: "p", claim: true }).append("b");
      equal(posts, 2, "requests");
      equal(await textsOf(first), ["a", "b"], "records");
    },
  },
  {
    name: "producer: claim raises the epoch if the first request was never sent, but not if its response was lost",
    async run({ server, name }) {
      const high = 2 ** 52;
      const stream = startAt(server, name, 1000);
      await stream.create();
      await stream.producer({ id: "p", epoch: high }).append("a");
      const failFirstPost = (error: Error): Fetch => {
        let posts = 0;
        return (url, init) => (init.method === "POST" && ++posts === 1 ? Promise.reject(error) : globalSeams.fetch(url, init));
      };
      const refused = failFirstPost(Object.assign(new Error("connection refused"), { code: "ECONNREFUSED" }));
      const claiming = startAt(server, name, 1000, refused).producer({ id: "p", claim: true });
      await claiming.append("b");
      equal([claiming.epoch, await textsOf(stream)], [high + 1, ["a", "b"]], "epoch, records");
      const lost = failFirstPost(new Error("connection reset"));
      const error = await expectError(startAt(server, name, 1000, lost).producer({ id: "p", claim: true }).append("c"), "fenced");
      isTrue(error.isOutcomeUnknown, "it may be written");
    },
  },
  {
    name: "producer: a reused epoch is rejected instead of being treated as a duplicate",
    async run({ pico, durable, name }) {
      const stream = pico.stream(name);
      await stream.create();
      await stream.producer({ id: "p" }).append("a");
      const error = await expectError(stream.producer({ id: "p" }).append("b"), "conflict");
      equal([error.isRetryable, error.isOutcomeUnknown], [false, true], "the stream may have taken that very batch");
      await expectError(durable.stream(name).producer({ id: "p" }).append("b"), "conflict");
      // Resuming an epoch requires `firstSeq`.
      const resumed = stream.producer({ id: "p", firstSeq: 1 });
      equal((await resumed.append("c")).seq, 1, "resumed");
      const late = await expectError(stream.producer({ id: "p" }).append("b"), "conflict");
      equal(late.isOutcomeUnknown, false, "the stream is past that sequence");
      equal((await stream.head()).tail, 2, "records");
    },
  },
  {
    name: "producer: a sequence gap reports the expected and received numbers",
    async run({ pico, durable, name }) {
      const stream = pico.stream(name);
      await stream.create();
      await stream.producer({ id: "p" }).append("a");
      const error = await expectError(stream.producer({ id: "p", firstSeq: 4 }).append("b"), "sequence_gap");
      equal([error.status, error.facts], [409, { expectedSeq: 1, receivedSeq: 4 }], "pico");
      const other = await expectError(durable.stream(name).producer({ id: "p", firstSeq: 3 }).append("b"), "sequence_gap");
      equal([other.facts, other.wireCode], [{ expectedSeq: 1, receivedSeq: 3 }, "sequence_conflict"], "durable");
      const unknown = { producer: { id: "new", epoch: 0, seq: 2 } };
      const expected = { expectedSeq: 0, receivedSeq: 2 };
      equal((await expectError(stream.append("x", unknown), "bad_request")).facts, expected, "an unknown producer over Pico");
      equal((await expectError(durable.stream(name).append("x", unknown), "sequence_gap")).facts, expected, "and over Durable Streams");
    },
  },
  {
    name: "producer: an explicit stamp makes a single append idempotent",
    async run({ pico, durable, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = { id: "p", epoch: 0, seq: 0 };
      const first = await stream.append("a", { producer });
      equal([first.start, first.isDuplicate, first.producerSeq], [0, false, 0], "first");
      const again = await stream.append("a", { producer });
      equal([again.start, again.isDuplicate, again.producerSeq], [null, true, 0], "again");
      const other = await durable.stream(name).append("a", { producer });
      equal([other.isDuplicate, other.producerSeq], [true, 0], "over the other protocol");
      const last = await durable.stream(name).append("b", { producer: { ...producer, seq: 1 }, close: true });
      equal([last.isDuplicate, last.isClosed, last.producerSeq], [false, true, 1], "the next");
      equal((await stream.close({ producer: { ...producer, seq: 1 } })).isClosed, true, "a repeat of a close");
    },
  },
  {
    name: "producer: closeStream is sent with the last batch, or alone if there is none",
    async run({ pico, durable, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p", lingerMs: ENDLESS_LINGER_MS });
      await producer.write("a");
      await producer.close({ closeStream: true });
      equal(producer.nextSeq, 1, "with the batch");
      equal([(await stream.head()).isClosed, (await stream.head()).tail], [true, 1], "closed");
      const alone = durable.stream(`${name}/2`);
      await alone.create();
      const empty = alone.producer({ id: "p" });
      await empty.append("a");
      const closing = empty.close({ closeStream: true });
      isTrue(closing === empty.close(), "closed once");
      await closing;
      equal([empty.nextSeq, (await alone.head()).isClosed], [2, true], "alone");
      await expectError(empty.write("b"), "producer_closed");
      await expectError(alone.producer({ id: "q" }).append("b"), "closed");
    },
  },
  {
    name: "producer: closeStream is sent separately if the last batch was a duplicate",
    async run({ pico, durable, name }) {
      for (const stream of [pico.stream(`${name}/pico`), durable.stream(`${name}/durable`)]) {
        await stream.create();
        await stream.producer({ id: "p" }).append("a");
        // Resolve an unknown outcome by resending the same records with the same sequence number.
        const settling = stream.producer({ id: "p", firstSeq: 0 });
        const written = settling.append("a");
        await settling.close({ closeStream: true });
        await written;
        const { isClosed } = await stream.head();
        equal([isClosed, settling.nextSeq], [true, 2], "closed");
      }
    },
  },
  {
    name: "producer: closeStream with a reused sequence number is rejected instead of being treated as a duplicate",
    async run({ pico, durable, name }) {
      for (const stream of [pico.stream(`${name}/pico`), durable.stream(`${name}/durable`)]) {
        await stream.create();
        await stream.producer({ id: "p" }).append("a");
        await expectError(stream.producer({ id: "p" }).close({ closeStream: true }), "conflict");
        equal((await stream.head()).isClosed, false, "open");
        // A writer with a shared id moves to a higher epoch instead.
        await stream.producer({ id: "p", epoch: 0, isShared: true }).close({ closeStream: true });
        equal((await stream.head()).isClosed, true, "closed");
      }
    },
  },
  {
    name: "producer: producer concatenates bytes, jsonProducer keeps values apart, and each rejects the other stream type",
    async run({ durable, name }) {
      const text = durable.stream(`${name}/text`, { contentType: "text/plain" });
      await text.create();
      const plain = text.producer({ id: "p" });
      await Promise.all(["ab", "c", new Uint8Array([100])].map((record) => plain.write(record)));
      await plain.close();
      equal((await text.read()).text(), "abcd", "text");
      await expectError(plain.append(""), "producer_closed");
      await expectError(text.producer({ id: "q" }).append(""), "bad_request");
      await expectError(text.jsonProducer({ id: "q" }).append({}), "unsupported");

      const json = durable.stream(`${name}/json`);
      await json.create({ contentType: "application/json" });
      const values = json.jsonProducer({ id: "p" });
      await Promise.all([[1, 2], "x", { a: null }].map((value) => values.write(value)));
      await expectError(values.write(undefined), "bad_request");
      const { next } = await values.append(false);
      await values.close();
      equal((await json.read()).json(), [[1, 2], "x", { a: null }, false], "values");
      equal(next, (await json.head()).tail, "token");
      await expectError(json.producer({ id: "q" }).append("1"), "unsupported");
    },
  },
  {
    name: "producer: a rejection fails the producer, and later records are not sent",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      const producer = stream.producer({ id: "p", batchRecordsMax: 1, queueRecordsMax: 2 });
      const calls = [producer.append("a"), producer.write("b"), producer.append("c"), producer.flush()];
      // The second record was queued before the first was rejected.
      const outcomes = await Promise.allSettled(calls);
      equal(
        outcomes.map(({ status }) => status),
        ["rejected", "fulfilled", "rejected", "rejected"],
        "outcomes",
      );
      await expectError(producer.close(), "not_found");
    },
  },
  {
    name: "producer: an abort fails the producer immediately with the signal's reason",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const abort = new AbortController();
      const reason = new Error("enough");
      const producer = stream.producer({ id: "p", lingerMs: ENDLESS_LINGER_MS, signal: abort.signal });
      const outcome = producer.append("a").catch((error: unknown) => error);
      await Promise.resolve();
      abort.abort(reason);
      isTrue((await outcome) === reason, "pending");
      isTrue((await producer.write("b").catch((error: unknown) => error)) === reason, "later");
      equal((await stream.head()).tail, 0, "nothing was sent");
      const late = stream.producer({ id: "p", signal: abort.signal });
      isTrue((await late.append("b").catch((error: unknown) => error)) === reason, "aborted before");
    },
  },
  {
    name: "producer: invalid options are rejected on creation",
    async run({ pico, name }) {
      const wrong: ProducerOptions[] = [
        { id: "" },
        { id: "x".repeat(1025) },
        { id: "p", epoch: -1 },
        { id: "p", epoch: 2 ** 53 },
        { id: "p", firstSeq: 0.5 },
        { id: "p", lingerMs: Number.NaN },
        { id: "p", batchRecordsMax: 10_001 },
        { id: "p", batchBytesMax: 0 },
        { id: "p", queueBytesMax: 0 },
        { id: "p", queueRecordsMax: 0 },
      ];
      for (const options of wrong)
        await expectError(
          Promise.resolve().then(() => pico.stream(name).producer(options)),
          "bad_request",
        );
      // This id is not a valid header value.
      await pico.stream(name).create();
      await expectError(pico.stream(name).producer({ id: "\u{1f600}" }).append("a"), "bad_request");
    },
  },
];
