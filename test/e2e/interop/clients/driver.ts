/**
 * Each official client is wrapped in a small program, its driver, so that one set of tests serves all of them.
 * A driver reads one `Command` as JSON from stdin, and writes one `Message` per line to stdout.
 */

export interface Command {
  /** `append` sends one request per item; `produce` goes through the idempotent producer; `read` is not live. */
  readonly name: "create" | "append" | "produce" | "head" | "read" | "follow" | "close" | "delete";
  readonly url: string;
  readonly contentType: string;
  /** Values for a JSON stream, strings for a text stream, base64 for any other. */
  readonly items?: readonly unknown[];
  readonly offset?: string;
  readonly live?: "long-poll" | "sse";
  /** `Stream-Seq`. */
  readonly seq?: string;
  readonly epoch?: number;
}

export interface Message {
  /** Read from a JSON stream. */
  readonly values?: readonly unknown[];
  /** Read from any other stream, in base64. */
  readonly bytes?: string;
  readonly contentType?: string | undefined;
  readonly offset?: string | undefined;
  readonly closed?: boolean;
  /** What the client made of a failure. The driver exits afterwards. */
  readonly error?: "not found" | "conflict" | "closed" | "stale epoch" | "other";
  readonly detail?: string;
}

/** A running driver and what it has reported so far. */
export class DriverRun {
  readonly #messages: Message[] = [];
  readonly #child: Bun.Subprocess<Buffer, "pipe", "inherit">;
  /** The exit code, once all output is read. */
  readonly #exited: Promise<number>;

  constructor(program: readonly string[], command: Command) {
    this.#child = Bun.spawn([...program], { stdio: [Buffer.from(JSON.stringify(command)), "pipe", "inherit"] });
    this.#exited = this.#readMessages().then(() => this.#child.exited);
  }

  get last(): Message | undefined {
    return this.#messages.at(-1);
  }

  get values(): readonly unknown[] {
    return this.#messages.flatMap(({ values = [] }) => values);
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#messages.map(({ bytes = "" }) => Buffer.from(bytes, "base64")));
  }

  get text(): string {
    return this.bytes.toString("utf8");
  }

  /** Throws the error that the driver has reported, if any. */
  check(): void {
    if (this.last?.error !== undefined) throw new Error(`${this.last.error}: ${this.last.detail}`);
  }

  /** Waits for the driver to exit, and rejects if it failed. */
  async finish(): Promise<this> {
    const exitCode = await this.#exited;
    this.check();
    if (exitCode !== 0) throw new Error(`the driver exited with ${exitCode}`);
    return this;
  }

  async stop(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }

  async #readMessages(): Promise<void> {
    const decoder = new TextDecoder();
    let pending = "";
    for await (const chunk of this.#child.stdout) {
      const [first, ...rest] = decoder.decode(chunk, { stream: true }).split("\n");
      pending += first;
      for (const line of rest) {
        this.#messages.push(JSON.parse(pending) as Message);
        pending = line;
      }
    }
  }
}
