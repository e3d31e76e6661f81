/** The holder of one token, with each way of reaching a node. Every call rejects unless it succeeds. */
import { Kafka, logLevel } from "kafkajs";
import { runProgram } from "../../../src/cli/program.ts";
import { DurableStreamsClient, PicoClient } from "../../../src/client/index.ts";
import type { ScopeInput } from "../../../src/domain/auth/scope.ts";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import type { Settings } from "../../../src/node/config/settings.ts";
import { type Json, RawSqsClient } from "../../api/sqs/support/raw-client.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import type { MemoryNode } from "../../support/memory-node.ts";

const bootstrapToken = generateToken("root", systemRandom);

/** The settings of a node that `Caller.root` can use. */
export const REQUIRES_TOKENS: Partial<Settings> = { auth: { isRequired: true, bootstrapToken } };

type Headers = Readonly<Record<string, string>>;
type Body = object | string | undefined;

export class Caller {
  readonly client: PicoClient;
  readonly durableClient: DurableStreamsClient;

  constructor(
    readonly node: MemoryNode,
    readonly id: string,
    readonly token: string,
  ) {
    this.client = new PicoClient({ url: node.pico, token });
    this.durableClient = new DurableStreamsClient({ url: node.durableStreams, token });
  }

  static root(node: MemoryNode): Caller {
    return new Caller(node, "root", formatToken(bootstrapToken));
  }

  async issue(id: string, scope: ScopeInput): Promise<Caller> {
    return new Caller(this.node, id, (await this.admin("POST", "/admin/tokens", { id, scope })).token);
  }

  http(method: string, path: string, body?: Body, headers?: Headers): Promise<Json> {
    return this.#request(method, this.node.pico + path, body, headers);
  }

  durable(method: string, path: string, body?: Body, headers?: Headers): Promise<Json> {
    return this.#request(method, this.node.durableStreams + path, body, headers);
  }

  admin(method: string, path: string, body?: Body): Promise<Json> {
    return this.#request(method, this.node.admin + path, body);
  }

  /** Runs a command line whose words have no spaces, and returns its stdout and stderr. */
  async pico(line: string, input = ""): Promise<string> {
    const environment = {
      PICO_ENDPOINT: line.includes("--protocol ds") ? this.node.durableStreams : this.node.pico,
      PICO_ADMIN_ENDPOINT: this.node.admin,
      PICO_TOKEN: this.token,
      PATH: process.env.PATH ?? "",
    };
    const self = new FakeProcess({ environment, input });
    const exitCode = await runProgram(line.split(" "), self);
    if (exitCode !== 0) throw new Error(`pico ${line} exited with ${exitCode}: ${self.errorText}`);
    return self.outputText + self.errorText;
  }

  async sqs(): Promise<RawSqsClient> {
    return new RawSqsClient(this.node.sqs ?? "", await this.http("POST", "/_sys/sqs-keys"));
  }

  /** Connects one of kafkajs's clients for the time of `use`. */
  async kafka<Client extends { connect(): Promise<void>; disconnect(): Promise<void> }, Result>(
    open: (kafka: Kafka) => Client,
    use: (client: Client) => Promise<Result>,
  ): Promise<Result> {
    const sasl = { mechanism: "plain", username: this.id, password: this.token } as const;
    const client = open(new Kafka({ brokers: [this.node.kafka ?? ""], sasl, logLevel: logLevel.NOTHING, connectionTimeout: 30_000 }));
    try {
      await client.connect();
      return await use(client);
    } finally {
      await client.disconnect();
    }
  }

  async #request(method: string, url: string, body: Body, headers: Headers = {}): Promise<Json> {
    const response = await fetch(url, {
      method,
      headers: { authorization: `Bearer ${this.token}`, "content-type": "application/json", ...headers },
      body: typeof body === "object" ? JSON.stringify(body) : (body ?? null),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${url} got status ${response.status}: ${text}`);
    return text !== "" && response.headers.get("content-type")?.includes("json") ? JSON.parse(text) : text;
  }
}
