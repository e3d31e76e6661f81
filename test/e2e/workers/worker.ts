/** The Worker under test. Every handle is made in global scope and shared by all requests. */
import { DurableStreamsClient, isStreamError, PicoClient, type RetryOptions } from "../../../src/client/index.ts";

/** The bundler replaces these. */
declare const PICO_URL: string;
declare const DURABLE_STREAMS_URL: string;
declare const TOKEN_URL: string;
declare const RETRY: RetryOptions;

/** Longer than a test, so that a held request is never retried, however slow the machine is. */
const TIMEOUT_MS = 600_000;

const token = async () => (await fetch(TOKEN_URL)).text();
const client = new PicoClient({ url: PICO_URL, token, timeoutMs: TIMEOUT_MS, retry: RETRY });
const queue = client.queue<string>("jobs");
const stream = client.stream("/stream");
const relay = client.relay("/chat");
const topic = client.topic("/topic");
const durable = new DurableStreamsClient({ url: DURABLE_STREAMS_URL, token }).stream("/stream");
const streamProducer = stream.producer({ id: "worker", isShared: true, lingerMs: 5, queueRecordsMax: 8 });
const topicProducer = topic.producer({ id: "worker", isShared: true, lingerMs: 5, queueRecordsMax: 8 });

/** A producer for each copy of the Worker, as the client's guide recommends. */
let ownStreamProducer: typeof streamProducer | undefined;
let ownTopicProducer: typeof topicProducer | undefined;

function appendToStream(value: string): Promise<unknown> {
  if (ownStreamProducer === undefined || ownStreamProducer.hasFailed) ownStreamProducer = stream.producer({ id: crypto.randomUUID() });
  return ownStreamProducer.append(value);
}

function appendToTopic(value: string): Promise<unknown> {
  if (ownTopicProducer === undefined || ownTopicProducer.hasFailed) ownTopicProducer = topic.producer({ id: crypto.randomUUID() });
  return ownTopicProducer.append({ key: value, body: value });
}

function numbered(value: string): string[] {
  return Array.from({ length: 20 }, (_, index) => `${value}.${index}`);
}

async function writeAll(producer: typeof streamProducer | typeof topicProducer, value: string): Promise<void> {
  for (const body of numbered(value)) await producer.write({ key: value, body });
  await producer.flush();
}

const ACTIONS = {
  send: (value, signal) => queue.send(value, { signal }),
  sendMany: (value) => Promise.all(numbered(value).map((one) => client.queue("jobs").send(one))),
  result: async (value) => queue.job(await queue.send(value, { output: true })).result(),
  streamAppend: (value) => stream.append(value),
  durableAppend: (value) => durable.append(value),
  topicAppend: (value) => topic.append({ key: value, body: value }),
  streamProducer: (value) => streamProducer.append(value),
  topicProducer: (value) => topicProducer.append({ key: value, body: value }),
  streamOwnProducer: appendToStream,
  topicOwnProducer: appendToTopic,
  streamWrite: (value) => writeAll(streamProducer, value),
  topicWrite: (value) => writeAll(topicProducer, value),
  close: () => Promise.all([streamProducer.close({ closeStream: true }), topicProducer.close({ closeTopic: true })]),
  epochs: async () => [streamProducer.epoch, topicProducer.epoch],
  async payload(value) {
    const { start } = await stream.appendPayload(new Blob([value]));
    const payload = (await stream.read({ from: start ?? 0 })).records[0]?.payload;
    return payload && (await client.payload(payload).blob()).text();
  },
} satisfies Record<string, (value: string, signal: AbortSignal) => Promise<unknown>>;

export type Action = keyof typeof ACTIONS;

/** The routes of a chat. Its answer is `value`, and ends once `/stream` has a record. */
function chat(route: string, value: string, context: WorkerContext): Promise<Response> {
  if (route === "resume") return relay.resume();
  if (route === "stop") return relay.stop().then((wasRunning) => Response.json(wasRunning));
  async function* answer(signal: AbortSignal): AsyncGenerator<string> {
    yield value;
    while (!signal.aborted && (await stream.head()).tail === 0) await new Promise((resolve) => setTimeout(resolve, 10));
    if (signal.aborted) await stream.append("saved after the stop");
    yield "last";
  }
  return relay.start(answer, { waitUntil: (run) => context.waitUntil(run) });
}

interface WorkerContext {
  waitUntil(promise: Promise<unknown>): void;
}

export default {
  /** With `until`, the request ends as soon as that URL responds, and leaves its action unfinished. `abort` aborts the action then. */
  async fetch(request: Request, _bindings: unknown, context: WorkerContext): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname.startsWith("/chat/")) return chat(pathname.slice("/chat/".length), searchParams.get("value") ?? "", context);
    const controller = new AbortController();
    const action = ACTIONS[pathname.slice(1) as Action](searchParams.get("value") ?? "", controller.signal);
    const until = searchParams.get("until");
    const abort = searchParams.get("abort");
    if (abort !== null) void fetch(abort).then(() => controller.abort());
    try {
      return Response.json((await (until === null ? action : Promise.race([action, fetch(until).then(() => "left")]))) ?? null);
    } catch (error) {
      const outcome = isStreamError(error) ? ` (isOutcomeUnknown: ${error.isOutcomeUnknown})` : "";
      return new Response(`${error}${outcome}`, { status: 500 });
    }
  },
};
