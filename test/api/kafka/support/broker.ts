/** A real Kafka broker on free loopback ports, to compare with. It takes about 400 MB of memory. */
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { type JavaOptions, type JavaProcess, runJava, spawnJava } from "./java.ts";
import { RawKafkaClient } from "./raw-client.ts";

export interface KafkaBroker extends AsyncDisposable {
  readonly port: number;
  /** `host:port`, for `--bootstrap-server`. */
  readonly address: string;
  readonly pid: number;
}

export interface BrokerOptions extends Omit<JavaOptions, "input"> {
  /** Entries of `server.properties` to add or replace. */
  readonly properties?: Readonly<Record<string, string | number>>;
}

const CLUSTER_ID = "cGljb21xLXRlc3Qta2Fmaw";
const START_TIMEOUT_MS = 120_000;
const LIFETIME_MS_DEFAULT = 30 * 60_000;

/** Resolves once the broker serves requests. Disposing of it kills it and deletes its data. */
export async function startKafkaBroker({ properties, ...java }: BrokerOptions = {}): Promise<KafkaBroker> {
  await using cleanup = new AsyncDisposableStack();
  const folder = cleanup.use(await makeTemporaryFolder());
  const port = await freePort();
  const address = `127.0.0.1:${port}`;
  const settings = { ...singleNodeProperties(address, `127.0.0.1:${await freePort()}`, join(folder.path, "data")), ...properties };
  const file = join(folder.path, "server.properties");
  const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}\n`);
  await Bun.write(file, lines.join(""));

  const format = await runJava("kafka.tools.StorageTool", ["format", "-t", CLUSTER_ID, "-c", file]);
  if (format.exitCode !== 0) throw new Error(`cannot format Kafka's storage:\n${format.stdout}${format.stderr}`);
  const child = await spawnJava("kafka.Kafka", [file], { timeoutMs: LIFETIME_MS_DEFAULT, ...java });
  const output = Promise.all([child.stdout.text(), child.stderr.text()]);
  cleanup.defer(async () => {
    child.kill("SIGKILL");
    await child.exited;
  });
  if (!(await becomesReady(child, port))) {
    child.kill("SIGKILL");
    throw new Error(`Kafka did not start:\n${(await output).join("")}`);
  }
  const running = cleanup.move();
  return { port, address, pid: child.pid, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

async function becomesReady(child: JavaProcess, port: number): Promise<boolean> {
  const deadline = Date.now() + START_TIMEOUT_MS;
  while (child.exitCode === null && child.signalCode === null && Date.now() < deadline) {
    // The connection is refused until the broker listens.
    if (await listsItself(port).catch(() => false)) return true;
    await Bun.sleep(100);
  }
  return false;
}

async function listsItself(port: number): Promise<boolean> {
  using client = await RawKafkaClient.connect(port);
  const metadata = await Promise.race([client.request("Metadata", 12, { topics: [] }), Bun.sleep(2000)]);
  return metadata !== undefined && metadata.brokers.length > 0;
}

function singleNodeProperties(address: string, controller: string, dataDirectory: string): Record<string, string | number> {
  return {
    "process.roles": "broker,controller",
    "node.id": 1,
    "controller.quorum.voters": `1@${controller}`,
    listeners: `PLAINTEXT://${address},CONTROLLER://${controller}`,
    "advertised.listeners": `PLAINTEXT://${address}`,
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "PLAINTEXT",
    "log.dirs": dataDirectory,
    "offsets.topic.replication.factor": 1,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "group.initial.rebalance.delay.ms": 0,
  };
}
