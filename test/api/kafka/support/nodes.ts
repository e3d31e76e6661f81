/** In-process nodes with a Kafka listener on a free loopback port. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Logger } from "../../../../src/lib/telemetry/log.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { settingsIn } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { RawKafkaClient } from "./raw-client.ts";

export const KAFKA_ON_ANY_PORT = { listen: { host: "127.0.0.1", port: 0 }, advertised: null, createsTopics: true };

export interface KafkaNode extends AsyncDisposable {
  /** The URLs of the HTTP listeners. */
  readonly http: MemoryNode;
  readonly port: number;
  /** `host:port`, for real clients. */
  readonly bootstrap: string;
  /** The connection is closed with the node. */
  connect(clientId?: string): Promise<RawKafkaClient>;
}

export async function startKafkaNode(settings: Partial<Settings> = {}, log?: Logger): Promise<KafkaNode> {
  const http = await MemoryNode.start({ kafka: KAFKA_ON_ANY_PORT, ...settings }, log);
  const bootstrap = http.kafka ?? "";
  const port = Number(bootstrap.split(":").at(-1));
  return {
    http,
    port,
    bootstrap,
    connect: (id) => RawKafkaClient.connect(port, id),
    [Symbol.asyncDispose]: () => http[Symbol.asyncDispose](),
  };
}

/** Nodes 1 and 2, which know each other as brokers. They have no slots, so the balancer moves nothing. */
export async function startKafkaCluster(settings: Partial<Settings> = {}, log?: Logger) {
  const directory = mkdtempSync(join(tmpdir(), "pico-kafka-"));
  const auth = { isRequired: false, bootstrapToken: null };
  const start = (nodeId: number) => startKafkaNode({ ...settingsIn(directory, nodeId), auth, slots: 0, ...settings }, log);
  const first = await start(1);
  const second = await start(2);
  if (settings.auth?.isRequired !== true) for (const node of [first, second]) await awaitBrokers(node, 2);
  return {
    first,
    second,
    async [Symbol.asyncDispose]() {
      await Promise.all([first[Symbol.asyncDispose](), second[Symbol.asyncDispose]()]);
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

export async function awaitBrokers(node: KafkaNode, count: number): Promise<void> {
  using client = await node.connect();
  await eventually(async () => (await client.request("Metadata", 12, { topics: [] })).brokers.length === count);
}
