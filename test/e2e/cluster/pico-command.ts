/** Runs `pico` commands as real processes, and captures their output and exit code. */
import { type ChildProcess, spawn } from "node:child_process";
import { RUNTIME_SETTINGS } from "../../support/clean-environment.ts";
import { program } from "./test-node.ts";

export interface CommandEnd {
  /** Null if a signal ended the process. */
  readonly exitCode: number | null;
  readonly output: string;
  readonly errors: string;
}

export class PicoCommand {
  readonly child: ChildProcess;
  readonly ended: Promise<CommandEnd>;
  output = "";
  errors = "";
  #wakers: (() => void)[] = [];

  /** `variables` is the command's entire environment, except for the test runner's settings of the compiler. */
  constructor(args: readonly string[], variables: Readonly<Record<string, string>> = {}) {
    const [file = "", ...first] = program;
    this.child = spawn(file, [...first, ...args], {
      cwd: "/",
      env: { ...RUNTIME_SETTINGS, ...variables },
      stdio: ["pipe", "pipe", "pipe"],
    });
    // A command that ends early does not read the rest.
    this.child.stdin?.on("error", () => {});
    this.child.stdout?.on("data", (chunk: Buffer) => {
      this.output += chunk.toString("utf8");
      this.#wake();
    });
    this.child.stderr?.on("data", (chunk: Buffer) => {
      this.errors += chunk.toString("utf8");
      this.#wake();
    });
    this.ended = new Promise((resolve) => {
      this.child.once("close", (exitCode) => {
        resolve({ exitCode, output: this.output, errors: this.errors });
        this.#wake();
      });
    });
  }

  /** Runs a command to completion, with `input` as its stdin. */
  static async run(
    args: readonly string[],
    input: string | Uint8Array = "",
    variables: Readonly<Record<string, string>> = {},
  ): Promise<CommandEnd> {
    const command = new PicoCommand(args, variables);
    command.child.stdin?.end(input);
    return command.ended;
  }

  /** Resolves once the command's output satisfies `matches`. Rejects if the command exits first. */
  async waitFor(matches: (command: PicoCommand) => boolean): Promise<void> {
    while (!matches(this)) {
      if (this.child.exitCode !== null || this.child.signalCode !== null)
        throw new Error(`the command exited with ${this.child.exitCode}: ${this.errors}`);
      await new Promise<void>((resolve) => this.#wakers.push(resolve));
    }
  }

  write(text: string): void {
    this.child.stdin?.write(text);
  }

  #wake(): void {
    for (const wake of this.#wakers.splice(0)) wake();
  }
}
