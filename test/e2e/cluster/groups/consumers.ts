/** The consumer processes of one group, which can be replaced one at a time. */
import { join } from "node:path";

export interface ConsumerOptions {
  readonly ports: readonly number[];
  readonly group: string;
  readonly topic: string;
  readonly path: string;
  readonly sessionMs: number;
}

export const CONSUMERS = 4;

export class Consumers implements AsyncDisposable {
  readonly problems: string[] = [];
  readonly #children: Bun.Subprocess<"ignore", "pipe", "inherit">[] = [];
  readonly #killed = new Set<Bun.Subprocess>();

  constructor(private readonly options: ConsumerOptions) {}

  /** Ends the consumer if it is running, and starts another. */
  async replace(at: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    await this.#end(at, signal);
    const { ports, group, topic, path, sessionMs } = this.options;
    const args = [`http://127.0.0.1:${ports[at % ports.length]}`, group, topic, path, String(sessionMs)];
    const child = Bun.spawn([process.execPath, join(import.meta.dir, "consumer.ts"), ...args], { stdio: ["ignore", "pipe", "inherit"] });
    this.#children[at] = child;
    void child.exited.then((code) => code === 0 || this.#killed.has(child) || this.problems.push(`a consumer exited with ${code}`));
    // It handles SIGTERM once it has printed.
    await child.stdout.getReader().read();
  }

  async #end(at: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const child = this.#children[at];
    if (child === undefined) return;
    if (signal === "SIGKILL") this.#killed.add(child);
    child.kill(signal);
    await child.exited;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#children.map((_, at) => this.#end(at, "SIGKILL")));
  }
}
