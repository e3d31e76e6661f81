/** Real programs that copy the topic `input` to another exactly once. */
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { jarsOf, KAFKA_VERSION, kafkaJars, LOGGER } from "../../../../api/kafka/support/jars.ts";
import { QUICK_START_FLAGS } from "../../../../api/kafka/support/java.ts";
import { installPythonDriver } from "../../../interop/clients/install.ts";

export const INPUT = "input";

const FLINK = ["flink-clients:2.0.0", "flink-connector-base:2.0.0", "flink-connector-kafka:4.0.1-2.0"];

/** `directory` is the program's own, and outlives its processes. */
type CommandOf = (address: string, output: string, directory: string) => Promise<readonly string[]>;

function java(jars: string, directory: string, ...args: string[]): string[] {
  const properties = [`-Djava.io.tmpdir=${directory}`, "-Dorg.slf4j.simpleLogger.showDateTime=true"];
  return ["java", ...QUICK_START_FLAGS, ...properties, "-cp", join(jars, "*"), ...args];
}

export const COPIERS: Readonly<Record<string, CommandOf>> = {
  async copier(address, output, directory) {
    const topics = ["--input-topic", INPUT, "--input-partition", "-1", "--output-topic", output];
    const names = ["--broker-list", address, "--consumer-group", output, "--transactional-id", output];
    const modes = ["--group-mode", "--use-group-metadata", "--enable-random-aborts"];
    return java(await kafkaJars(), directory, "org.apache.kafka.tools.TransactionalMessageCopier", ...topics, ...names, ...modes);
  },
  async confluent(address, output) {
    const [python = ""] = await installPythonDriver(join(import.meta.dir, "../../../kafka/clients/python"), "kafka-python");
    return [python, join(import.meta.dir, "copy_loop.py"), address, INPUT, output, output];
  },
  async streams(address, output, directory) {
    const jars = await jarsOf("streams", [`org.apache.kafka:kafka-streams:${KAFKA_VERSION}`, LOGGER]);
    return java(jars, directory, join(import.meta.dir, "StreamsCopy.java"), address, INPUT, output, join(directory, "state"));
  },
  async flink(address, output, directory) {
    const jars = await jarsOf("flink", [...FLINK.map((artifact) => `org.apache.flink:${artifact}`), LOGGER]);
    return java(jars, directory, join(import.meta.dir, "FlinkCopy.java"), address, INPUT, output, join(directory, "checkpoints"));
  },
};

/** Starts a program again whenever it exits, as its supervisor would. TransactionalMessageCopier exits each time it has caught up. */
export class Supervised implements AsyncDisposable {
  /** How often it has exited by itself with an error. */
  failureCount = 0;
  #child: Bun.Subprocess | null = null;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(
    command: readonly string[],
    readonly logPath: string,
  ) {
    this.#running = this.#run(command);
  }

  async #run(command: readonly string[]): Promise<void> {
    while (!this.#isStopped) {
      const log = openSync(this.logPath, "a");
      const child = Bun.spawn([...command], { stdio: ["ignore", log, log] });
      closeSync(log);
      this.#child = child;
      await child.exited;
      if (child.exitCode) this.failureCount += 1;
      await Bun.sleep(500);
    }
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    this.signal("SIGKILL");
    await this.#running;
  }
}
