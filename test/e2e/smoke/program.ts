/** Runs the executable under test, directly or through a launcher. */

import { ChildServer } from "../../support/child-server.ts";
import { cleanEnvironment } from "../../support/clean-environment.ts";

/** Only ends a run that hangs. An emulator on a busy machine is very slow. */
const RUN_MS_MAX = 600_000;

export const ANY_PORTS = ["--listen", "--ds-listen", "--admin-listen", "--kafka-listen"].flatMap((flag) => [flag, "127.0.0.1:0"]);

export interface Outcome {
  readonly exitCode: number;
  readonly output: string;
  readonly errors: string;
}

export interface RunningNode {
  readonly url: string;
  readonly durableStreamsUrl: string;
  readonly adminUrl: string;
  readonly kafkaPort: number;
  /** Resolves with the exit code. */
  stop(signal: "SIGTERM" | "SIGKILL"): Promise<number>;
}

type Child = Bun.Subprocess<"ignore", "pipe", "pipe">;

export class Program {
  readonly #children: Child[] = [];
  readonly #nodes: ChildServer[] = [];

  constructor(
    private readonly command: readonly string[],
    private readonly workingDirectory: string,
  ) {}

  async run(words: readonly string[]): Promise<Outcome> {
    const child = this.#spawn(words);
    const [exitCode, output, errors] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()]);
    return { exitCode, output, errors };
  }

  /** Returns the command's output. Throws if it fails. */
  async succeed(words: readonly string[]): Promise<string> {
    const { exitCode, output, errors } = await this.run(words);
    if (exitCode !== 0) throw new Error(`pico ${words.join(" ")} exited with ${exitCode}:\n${output}${errors}`);
    return output;
  }

  /** Starts a node, and waits until it has printed its addresses. */
  async serve(flags: readonly string[]): Promise<RunningNode> {
    const node = new ChildServer([...this.command, "serve", ...ANY_PORTS, ...flags], {
      workingDirectory: this.workingDirectory,
      lifetimeMsMax: RUN_MS_MAX,
    });
    this.#nodes.push(node);
    const { picoUrl, durableStreamsUrl, adminUrl, kafkaAddress } = await node.addresses("kafka");
    const kafkaPort = Number(kafkaAddress.split(":").at(-1));
    return { url: picoUrl, durableStreamsUrl, adminUrl, kafkaPort, stop: (signal) => node.stop(signal) };
  }

  /** Ends every process, and returns what the nodes have logged. */
  async finish(): Promise<string> {
    for (const child of this.#children) child.kill("SIGKILL");
    await Promise.all(this.#children.map((child) => child.exited));
    for (const node of this.#nodes) node.signal("SIGKILL");
    await Promise.all(this.#nodes.map((node) => node.closed));
    return this.#nodes.map((node) => node.errors).join("");
  }

  #spawn(words: readonly string[]): Child {
    const child = Bun.spawn([...this.command, ...words], {
      cwd: this.workingDirectory,
      env: cleanEnvironment(),
      stdio: ["ignore", "pipe", "pipe"],
      timeout: RUN_MS_MAX,
      killSignal: "SIGKILL",
    });
    this.#children.push(child);
    return child;
  }
}
