/** Kafka's Java client and tools, all in one JVM that runs one command at a time. */
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { kafkaClientJars } from "../../../api/kafka/support/jars.ts";
import { type JavaResult, QUICK_START_FLAGS } from "../../../api/kafka/support/java.ts";
import { COMMAND_MS_MAX, type Driver } from "./drivers.ts";

export class JavaDriver implements AsyncDisposable {
  readonly #jvm = startJvm();
  #previous: Promise<unknown> = this.#jvm;

  readonly run: Driver = (command) => this.#send(command);

  /** Runs a class of `org.apache.kafka.tools` against the server at `address`. */
  runTool(tool: string, address: string, args: readonly string[], input = ""): Promise<JavaResult> {
    return this.#send({ name: "tool", tool, args: ["--bootstrap-server", address, ...args], input });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { child } = await this.#jvm;
    child.kill("SIGKILL");
    await child.exited;
  }

  #send<Result>(command: object): Promise<Result> {
    const send = async (): Promise<Result> => {
      const { child, answers, errors } = await this.#jvm;
      const timer = setTimeout(() => child.kill("SIGKILL"), COMMAND_MS_MAX);
      child.stdin.write(`${JSON.stringify(command)}\n`);
      await child.stdin.flush();
      const line = await answers.next().finally(() => clearTimeout(timer));
      if (line.done) throw new Error(`the Java driver exited or timed out:\n${await errors}`);
      const { result, error } = JSON.parse(line.value);
      if (error !== undefined) throw new Error(error);
      return result;
    };
    const result = this.#previous.then(send, send);
    this.#previous = result;
    return result;
  }
}

async function startJvm() {
  const words = ["java", ...QUICK_START_FLAGS, "-cp", join(await kafkaClientJars(), "*"), join(import.meta.dir, "java/Driver.java")];
  const child = Bun.spawn(words, { stdio: ["pipe", "pipe", "pipe"] });
  const answers = createInterface({ input: Readable.from(child.stdout) })[Symbol.asyncIterator]();
  return { child, answers, errors: child.stderr.text() };
}
