/** A shell to type commands into. Its stdout and stderr are merged, as on a terminal. */

/** Long enough to compile the client and bundle the server on a busy machine. */
const OUTPUT_MS_MAX = 600_000;
const decoder = new TextDecoder();

export class Terminal {
  readonly #shell: Bun.Subprocess<"pipe", "pipe", "inherit">;
  #text = "";
  /** The number of lines already consumed. */
  #seenLines = 0;
  #marks = 0;

  constructor(environment: Readonly<Record<string, string>>, directory: string) {
    // The shell is not interactive, because job control would interfere with signals.
    this.#shell = Bun.spawn(["bash", "-c", "exec bash --norc 2>&1"], {
      env: environment,
      cwd: directory,
      stdio: ["pipe", "pipe", "inherit"],
    });
    void this.#collect();
  }

  /** Types the commands. */
  type(commands: string): void {
    this.#shell.stdin.write(`${commands}\n`);
    this.#shell.stdin.flush();
  }

  /** Types the commands, waits for the last one to finish, and returns their output lines. */
  async run(commands: string): Promise<string[]> {
    const mark = `--- done ${this.#marks++} ---`;
    this.type(`${commands}\necho '${mark}'`);
    const lines = await this.#until((unseen) => (unseen.includes(mark) ? unseen.slice(0, unseen.indexOf(mark)) : null));
    this.#seenLines += 1;
    return lines;
  }

  /** Waits for these lines in this order. Other lines may come between them. */
  async waitForLines(expected: readonly string[]): Promise<void> {
    await this.#until((unseen) => {
      let end = 0;
      for (const line of expected) {
        const at = unseen.indexOf(line, end);
        if (at < 0) return null;
        end = at + 1;
      }
      return unseen.slice(0, end);
    });
  }

  async #until(find: (unseen: readonly string[]) => string[] | null): Promise<string[]> {
    for (const startedAtMs = performance.now(); performance.now() - startedAtMs < OUTPUT_MS_MAX; await Bun.sleep(20)) {
      const found = find(this.#unseen());
      if (found === null) continue;
      this.#seenLines += found.length;
      return found;
    }
    throw new Error(`timed out waiting for the expected output; the terminal printed:\n${this.#text}`);
  }

  /** Returns the complete lines that have not been consumed. */
  #unseen(): string[] {
    return this.#text.split("\n").slice(this.#seenLines, -1);
  }

  async #collect(): Promise<void> {
    for await (const chunk of this.#shell.stdout) this.#text += decoder.decode(chunk, { stream: true });
  }
}
