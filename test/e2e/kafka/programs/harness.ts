/** A node that can be killed, Java programs that run beside it, and kcat to look at the results. */
import { closeSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { QUICK_START_FLAGS } from "../../../api/kafka/support/java.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { EXECUTABLE, freePorts, NodeProcess, SOURCES } from "../../cluster/node-process.ts";
import { runProgram } from "../clients/drivers.ts";

const WAIT_MS_MAX = 240_000;
const POLL_MS = 500;
const TOPIC_RESOURCE = 2;

export interface TopicRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: string | null;
  readonly payload: string | null;
}

export class JavaProgram {
  readonly child: Bun.Subprocess;
  #isStopped = false;

  constructor(
    readonly logPath: string,
    args: readonly string[],
  ) {
    const log = openSync(logPath, "a");
    this.child = Bun.spawn(["java", ...QUICK_START_FLAGS, ...args], { stdio: ["ignore", log, log] });
    closeSync(log);
  }

  get output(): string {
    return readFileSync(this.logPath, "utf8");
  }

  /** True if it has exited without being stopped. */
  get hasEnded(): boolean {
    return !this.#isStopped && this.child.exitCode !== null;
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    this.#isStopped = true;
    this.child.kill(signal);
    await this.child.exited;
  }
}

/** Disposing of it ends the node and all programs. With `PICO_TEST_LOGS`, their logs go to that directory, where they stay. */
export class Harness implements AsyncDisposable {
  readonly #programs: JavaProgram[] = [];

  private constructor(
    readonly directory: string,
    readonly port: number,
    private node: NodeProcess,
    private readonly startNode: () => Promise<NodeProcess>,
    private readonly cleanup: AsyncDisposableStack,
  ) {}

  static async start(flags: readonly string[] = []): Promise<Harness> {
    await using cleanup = new AsyncDisposableStack();
    const { path } = cleanup.use(await makeTemporaryFolder());
    const port = await freePort();
    const options = {
      program: process.env.PICO_TEST_SOURCES === undefined ? EXECUTABLE : SOURCES,
      dataDirectory: join(path, "data"),
      ports: await freePorts(),
      logPath: join(process.env.PICO_TEST_LOGS ?? path, "node.log"),
      // Only uploaded records are compacted.
      flags: ["--kafka-listen", `127.0.0.1:${port}`, "--wal-upload-interval-ms", "1000", ...flags],
    };
    const startNode = () => NodeProcess.start(options);
    return new Harness(path, port, await startNode(), startNode, cleanup.move());
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Of the Pico listener. */
  get url(): string {
    return `http://127.0.0.1:${this.node.ports.pico}`;
  }

  /** What `pico group describe` shows for each partition. Empty if the group does not exist. */
  async lagsOf(group: string): Promise<number[]> {
    const { units = [] } = (await (await fetch(`${this.url}/_groups/${group}`)).json()) as {
      units?: { lag: number }[];
    };
    return units.map(({ lag }) => lag);
  }

  /** Kills the node with SIGKILL, and starts it again after `meanwhile`. */
  async crash(meanwhile: () => Promise<unknown> = () => Bun.sleep(1000)): Promise<void> {
    await this.node.kill();
    await meanwhile();
    this.node = await this.startNode();
  }

  /** `jars` are directories. */
  java(jars: readonly string[], main: string, ...args: string[]): JavaProgram {
    const logPath = join(process.env.PICO_TEST_LOGS ?? this.directory, `java-${this.#programs.length}.log`);
    const classPath = jars.map((directory) => join(directory, "*")).join(":");
    const program = new JavaProgram(logPath, [`-Djava.io.tmpdir=${this.directory}`, "-cp", classPath, main, ...args]);
    this.#programs.push(program);
    return program;
  }

  /** Returns the file's path. */
  async writeProperties(name: string, properties: Readonly<Record<string, string | number>>): Promise<string> {
    const path = join(this.directory, name);
    await Bun.write(
      path,
      Object.entries(properties)
        .map(([key, value]) => `${key}=${value}\n`)
        .join(""),
    );
    return path;
  }

  /** Repeats `check` until it neither throws nor returns false. Gives up early if the latest program has exited. */
  async until(what: string, check: () => unknown, pollMs = POLL_MS): Promise<void> {
    let cause: unknown;
    const describe = () => `${what}: ${cause}\n${this.#programs.at(-1)?.output.slice(-4000)}\n${this.node.logTail()}`;
    const passes = async (): Promise<boolean> => {
      const isLastTry = this.#programs.at(-1)?.hasEnded === true;
      cause = undefined;
      try {
        if ((await check()) !== false) return true;
      } catch (error) {
        cause = error;
      }
      if (isLastTry) throw new Error(`gave up waiting until ${describe()}`);
      return false;
    };
    await eventually(describe, passes, WAIT_MS_MAX, pollMs);
  }

  /** Makes the topics due for compaction however small they are, and waits until each has lost a record. */
  async awaitCompaction(topics: readonly string[]): Promise<void> {
    for (const topic of topics) await setConfigs(this.port, topic, { "max.compaction.lag.ms": "1000" });
    for (const topic of topics) await this.until(`${topic} is compacted`, async () => hasGaps(await readTopic(this.address, topic)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#programs.map((program) => program.stop("SIGKILL")), this.node.kill()]);
    await this.cleanup.disposeAsync();
  }
}

function hasGaps(records: readonly TopicRecord[]): boolean {
  return Map.groupBy(records, ({ partition }) => partition)
    .values()
    .some((part) => part.some(({ offset }, at) => offset !== at));
}

export async function readTopic(address: string, topic: string): Promise<TopicRecord[]> {
  const output = await runProgram(["kcat", "-b", address, "-C", "-t", topic, "-e", "-q", "-J", "-X", "fetch.wait.max.ms=10"]);
  return output.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line)]));
}

/** Each line is `key:value`. An empty value makes a tombstone. */
export async function writeTopic(address: string, topic: string, lines: readonly string[]): Promise<void> {
  const options = ["-X", "partitioner=murmur2_random", "-X", "enable.idempotence=true", "-X", "message.max.bytes=16000000"];
  await runProgram(["kcat", "-b", address, "-P", "-t", topic, "-K", ":", "-Z", ...options], `${lines.join("\n")}\n`);
}

/** The last value of each key that is not deleted. */
export function latestValues(records: readonly TopicRecord[]): Record<string, string> {
  const latest = new Map(records.map(({ key, payload }) => [key, payload]));
  return Object.fromEntries([...latest].filter(([, value]) => value !== null));
}

const toConfigs = (configs: Readonly<Record<string, string>>) => Object.entries(configs).map(([name, value]) => ({ name, value }));

export async function createTopic(port: number, name: string, numPartitions: number, configs: Record<string, string> = {}): Promise<void> {
  using client = await RawKafkaClient.connect(port);
  const topics = [{ name, numPartitions, replicationFactor: 1, configs: toConfigs(configs) }];
  const [result] = (await client.request("CreateTopics", 7, { topics, timeoutMs: WAIT_MS_MAX })).topics;
  if (result?.errorCode !== 0) throw new Error(`cannot create ${name}: ${result?.errorMessage}`);
}

export async function setConfigs(port: number, resourceName: string, configs: Readonly<Record<string, string>>): Promise<void> {
  using client = await RawKafkaClient.connect(port);
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configs: toConfigs(configs) }];
  const [result] = (await client.request("IncrementalAlterConfigs", 1, { resources })).responses;
  if (result?.errorCode !== 0) throw new Error(`cannot configure ${resourceName}: ${result?.errorMessage}`);
}

export async function configsOf(port: number, resourceName: string): Promise<Record<string, string | null>> {
  using client = await RawKafkaClient.connect(port);
  const [result] = (await client.request("DescribeConfigs", 4, { resources: [{ resourceType: TOPIC_RESOURCE, resourceName }] })).results;
  return Object.fromEntries(result?.configs.map(({ name, value }) => [name, value]) ?? []);
}
