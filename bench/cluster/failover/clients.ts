/** The measured clients. Each has its default settings, and its own stream or queue. */
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import type { PicoClient, PicoStream } from "../../../src/client/index.ts";
import { kafkaJars } from "../../../test/api/kafka/support/jars.ts";
import { QUICK_START_FLAGS } from "../../../test/api/kafka/support/java.ts";
import { installPythonDriver } from "../../../test/e2e/interop/clients/install.ts";
import { runProgram } from "../../../test/e2e/kafka/clients/drivers.ts";
import { awaitDeliveries, type MeasuredClient } from "./probe.ts";

/** The clients stop when `stack` is disposed. */
export async function startClients(pico: PicoClient, bootstrap: string, stack: AsyncDisposableStack): Promise<MeasuredClient[]> {
  const createStream = async (name: string): Promise<PicoStream> => {
    const stream = pico.stream(name);
    await stream.create({ contentType: "text/plain" });
    return stream;
  };
  const appends = await createStream("appends");
  const produced = await createStream("produced");
  const producer = produced.producer({ id: "probe" });

  const [python = ""] = await installPythonDriver(join(import.meta.dir, "../../../test/e2e/kafka/clients/python"), "kafka-python");
  const java = ["java", ...QUICK_START_FLAGS, "-cp", join(await kafkaJars(), "*"), join(import.meta.dir, "LineProducer.java")];
  const startKafkaClient = async (name: string, topic: string, program: readonly string[], ...words: string[]) => {
    await createStream(topic);
    const child = stack.use(new LineProgram([...program, bootstrap, topic, ...words]));
    const client = { name, send: (id: number) => child.call(String(id)), storedIds: () => committedIds(bootstrap, topic) };
    return { client, child };
  };
  const javaProducer = await startKafkaClient("Java producer", "java", java);
  const librdkafka = await startKafkaClient("librdkafka producer", "librdkafka", [python, join(import.meta.dir, "line_producer.py")]);
  const transaction = await startKafkaClient("Java transaction", "transactions", java, "probe");

  return [
    { name: "HTTP append", send: (id) => appends.append(String(id)), storedIds: () => idsIn(appends) },
    { name: "HTTP producer", send: (id) => producer.append(String(id)), storedIds: () => idsIn(produced) },
    await startJobs(pico, stack),
    javaProducer.client,
    // Its reconnect backoff lasts for 10 s, so it would grow from one kill to the next.
    { ...librdkafka.client, reset: () => librdkafka.child.call("reset") },
    transaction.client,
  ];
}

async function startJobs(pico: PicoClient, stack: AsyncDisposableStack): Promise<MeasuredClient> {
  const queue = pico.queue<number>("jobs");
  await queue.create();
  const client = awaitDeliveries("job, from send to handler", (id) => queue.send(id));
  const stopping = new AbortController();
  const worker = queue.work((message) => client.deliver(message.json()), { signal: stopping.signal, onError: () => {} });
  stack.defer(() => {
    stopping.abort();
    return worker;
  });
  return client;
}

/** Each record of the stream starts with its id. */
export async function idsIn(stream: PicoStream): Promise<ReadonlySet<number>> {
  const ids = new Set<number>();
  for await (const { records } of stream.follow({ live: "off" })) {
    for (const record of records) ids.add(Number.parseInt(record.text(), 10));
  }
  return ids;
}

async function committedIds(bootstrap: string, topic: string): Promise<ReadonlySet<number>> {
  const output = await runProgram(["kcat", "-b", bootstrap, "-C", "-t", topic, "-e", "-q", "-X", "isolation.level=read_committed"]);
  return new Set(output.split("\n").filter(Boolean).map(Number));
}

/** A program that responds to each line with `ok` or an error. */
class LineProgram implements AsyncDisposable {
  readonly #child: Bun.Subprocess<"pipe", "pipe", "pipe">;
  readonly #lines: AsyncIterator<string>;
  readonly #errors: Promise<string>;

  constructor(command: readonly string[]) {
    this.#child = Bun.spawn([...command], { stdio: ["pipe", "pipe", "pipe"] });
    this.#lines = createInterface({ input: Readable.from(this.#child.stdout) })[Symbol.asyncIterator]();
    this.#errors = this.#child.stderr.text();
  }

  async call(line: string): Promise<void> {
    this.#child.stdin.write(`${line}\n`);
    await this.#child.stdin.flush();
    const { done, value } = await this.#lines.next();
    if (done === true) throw new Error(`the program has exited: ${(await this.#errors).slice(-2000)}`);
    if (value !== "ok") throw new Error(value);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#child.exited;
  }
}
