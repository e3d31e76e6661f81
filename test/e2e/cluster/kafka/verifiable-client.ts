/** A process of Kafka's VerifiableProducer or VerifiableConsumer, whose events go into a history. */
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { type JavaProcess, spawnJava } from "../../../api/kafka/support/java.ts";
import { installPythonDriver } from "../../interop/clients/install.ts";
import type { History } from "./history.ts";

const LIFETIME_MS_MAX = 24 * 3_600_000;
/** A client that takes longer to close is killed, and reported. */
const STOP_MS_MAX = 120_000;

export class VerifiableClient {
  readonly #ended: Promise<void>;
  #isStopping = false;

  static async start(
    tool: "VerifiableProducer" | "VerifiableConsumer",
    name: string,
    args: readonly string[],
    history: History,
  ): Promise<VerifiableClient> {
    return new VerifiableClient(name, await spawnJava(`org.apache.kafka.tools.${tool}`, args, { timeoutMs: LIFETIME_MS_MAX }), history);
  }

  /** A confluent-kafka consumer that prints the same events. */
  static async startConfluent(name: string, topic: string, settings: object, history: History): Promise<VerifiableClient> {
    const [python = ""] = await installPythonDriver(join(import.meta.dir, "../../kafka/clients/python"), "kafka-python");
    const command = [python, join(import.meta.dir, "verifiable_consumer.py"), topic, JSON.stringify(settings)];
    return new VerifiableClient(name, Bun.spawn(command, { stdio: ["ignore", "pipe", "pipe"], timeout: LIFETIME_MS_MAX }), history);
  }

  private constructor(
    readonly name: string,
    private readonly child: JavaProcess,
    private readonly history: History,
  ) {
    this.#ended = this.#follow().catch((error: unknown) => void history.problems.push(`${name}: ${error}`));
  }

  /** After SIGTERM a producer waits for its records, and a consumer leaves its group. */
  async stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#isStopping = true;
    this.child.kill(signal);
    const timer = setTimeout(() => {
      this.history.problems.push(`${this.name} did not close within ${STOP_MS_MAX} ms`);
      this.child.kill("SIGKILL");
    }, STOP_MS_MAX);
    await this.#ended;
    clearTimeout(timer);
  }

  async #follow(): Promise<void> {
    const errors = this.child.stderr.text();
    for await (const line of createInterface({ input: Readable.from(this.child.stdout) })) {
      if (line.startsWith("{")) this.history.accept(this.name, JSON.parse(line));
    }
    await this.child.exited;
    if (!this.#isStopping) throw new Error(`exited by itself: ${(await errors).slice(-2000)}`);
  }
}
