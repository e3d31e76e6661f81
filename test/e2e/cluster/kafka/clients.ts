/** The producers and the consumer group of the Kafka chaos run. */
import type { History } from "./history.ts";
import { VerifiableClient } from "./verifiable-client.ts";

export const TOPIC = "orders";
export const GROUP = "workers";

const PRODUCERS = 2;
const CONSUMERS = 2;
const KEYS = 60;
/** For each producer. Enough that a fault nearly always finds requests in flight. */
const RECORDS_PER_SECOND = 500;
/** The group waits this long for a killed consumer. */
export const SESSION_MS = 10_000;
/** The tool turns retries off by default. With these settings, a send fails only on an error that the client does not retry. */
const PRODUCER_PROPERTIES = "enable.idempotence=true\nretries=2147483647\ndelivery.timeout.ms=600000\nmax.block.ms=600000\n";

export class Clients implements AsyncDisposable {
  readonly #producers: VerifiableClient[] = [];
  /** Oldest first. */
  readonly #consumers: VerifiableClient[] = [];
  readonly #target: readonly string[];
  #consumerCount = 0;

  constructor(
    private readonly addresses: readonly string[],
    private readonly history: History,
    /** The `group.protocol` of the consumers that start from now on. */
    public protocol: "classic" | "consumer",
  ) {
    this.#target = ["--bootstrap-server", addresses.join(","), "--topic", TOPIC];
  }

  get names(): string[] {
    return [...this.#producers, ...this.#consumers].map(({ name }) => name);
  }

  /** Writes the producers' settings to `configPath`. */
  async start(configPath: string): Promise<void> {
    await Bun.write(configPath, PRODUCER_PROPERTIES);
    const load = ["--throughput", String(RECORDS_PER_SECOND), "--repeating-keys", String(KEYS)];
    for (let id = 1; id <= PRODUCERS; id++) {
      const args = [...this.#target, ...load, "--acks", "-1", "--value-prefix", String(id), "--command-config", configPath];
      this.#producers.push(await VerifiableClient.start("VerifiableProducer", `producer ${id}`, args, this.history));
    }
    while (this.#consumers.length < CONSUMERS) await this.addConsumer();
  }

  async replaceConsumer(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    await this.#consumers.shift()?.stop(signal);
    await this.addConsumer();
  }

  async stopProducers(): Promise<void> {
    await Promise.all(this.#producers.splice(0).map((client) => client.stop("SIGTERM")));
  }

  async stopConsumers(count = this.#consumers.length): Promise<void> {
    await Promise.all(this.#consumers.splice(0, count).map((client) => client.stop("SIGTERM")));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#producers, ...this.#consumers].map((client) => client.stop("SIGKILL")));
  }

  /** Java and confluent-kafka take turns. */
  async addConsumer(): Promise<void> {
    const name = `consumer ${++this.#consumerCount}`;
    this.#consumers.push(await (this.#consumerCount % 2 === 1 ? this.#startJava(name) : this.#startConfluent(name)));
  }

  #startJava(name: string): Promise<VerifiableClient> {
    const session = this.protocol === "classic" ? ["--session-timeout", String(SESSION_MS)] : [];
    const args = [...this.#target, "--group-id", GROUP, "--group-protocol", this.protocol, ...session, "--verbose"];
    return VerifiableClient.start("VerifiableConsumer", name, args, this.history);
  }

  #startConfluent(name: string): Promise<VerifiableClient> {
    const session = this.protocol === "classic" ? { "session.timeout.ms": SESSION_MS } : {};
    const settings = { "bootstrap.servers": this.addresses.join(), "group.id": GROUP, "group.protocol": this.protocol, ...session };
    return VerifiableClient.startConfluent(name, TOPIC, settings, this.history);
  }
}
