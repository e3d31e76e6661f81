/**
 * The launcher of `pico serve` for tests and benchmarks. It takes a whole command, so it also starts a release, an installed package,
 * or a benchmark's peer. The client's cases use it under Node too, so it needs nothing from Bun. The caller must stop the server.
 */
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, statSync } from "node:fs";
import { constants } from "node:os";
import { parseAddresses } from "../../src/testing/node-process.ts";
import { cleanEnvironment } from "./clean-environment.ts";
import { eventually } from "./eventually.ts";
import { collectFile, collectText } from "./node-logs.ts";

const LOG_TAIL_CHARACTERS = 3000;

/** Lets the system choose the ports of the three listeners that every release has. */
export const ANY_PORTS = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"];

export interface LaunchOptions {
  /** The whole environment. The default is `cleanEnvironment()`. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** The default is the root directory, where Bun finds no `.env` or `bunfig.toml`. */
  readonly workingDirectory?: string;
  /** Appends stdout and stderr to this file, and not to `output` and `errors`. */
  readonly logPath?: string;
  /** Passes stderr through, for a program that runs outside the test runner. */
  readonly showsErrors?: boolean;
  /** Gives the server its own process group. */
  readonly isDetached?: boolean;
  /** Opens a channel for `child.send` and the event "message". */
  readonly hasChannel?: boolean;
  /** Kills the server after this time. */
  readonly lifetimeMsMax?: number;
}

/** The address of a listener that has not been announced is empty. */
export interface ServerAddresses {
  readonly picoUrl: string;
  readonly durableStreamsUrl: string;
  readonly adminUrl: string;
  readonly kafkaAddress: string;
}

export interface ServerExit {
  /** Null if a signal ended the process, or if it could not be started. */
  readonly exitCode: number | null;
  readonly signal: NodeJS.Signals | null;
}

export class ChildServer {
  readonly child: ChildProcess;
  readonly startedMs: number = performance.now();
  readonly exited: Promise<ServerExit>;
  /** Resolves once `output` and `errors` are complete. Behind a wrapper such as npx, that is when the server itself has exited. */
  readonly closed: Promise<void>;
  readonly #logPath: string | undefined;
  #hasExited = false;
  #output = "";
  #errors = "";

  /** Starts the process without waiting until it is ready. */
  constructor(command: readonly string[], options: LaunchOptions = {}) {
    this.#logPath = options.logPath;
    this.child = spawnServer(command, options);
    this.exited = new Promise((resolve) => {
      const onExit = (exitCode: number | null, signal: NodeJS.Signals | null): void => {
        this.#hasExited = true;
        resolve({ exitCode, signal });
      };
      this.child.once("exit", onExit);
      this.child.once("error", (error) => {
        this.#errors += error.message;
        onExit(null, null);
      });
    });
    this.closed = new Promise((resolve) => this.child.once("close", () => resolve()));
    this.child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      this.#output += text;
    });
    this.child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.#errors += text;
      collectText(text);
    });
    if (options.logPath !== undefined) collectFile(options.logPath, this.exited);
  }

  get pid(): number {
    if (this.child.pid === undefined) throw new Error(`could not start ${this.child.spawnfile}`);
    return this.child.pid;
  }

  get hasExited(): boolean {
    return this.#hasExited;
  }

  get output(): string {
    return this.#output;
  }

  get errors(): string {
    return this.#errors;
  }

  /** Waits until the node has announced its listeners up to `last`. Rejects with its log if it exits first. */
  addresses(last: "durable streams" | "admin" | "kafka" = "admin"): Promise<ServerAddresses> {
    const { stdout } = this.child;
    if (this.#logPath !== undefined) throw new Error("a server with a logPath announces its addresses in that file; use untilReady");
    return new Promise((resolve, reject) => {
      const check = (): void => {
        const announced = parseAddresses(this.#output);
        if (!announced.has(last)) return;
        stdout?.off("data", check);
        resolve({
          picoUrl: announced.get("serving") ?? "",
          durableStreamsUrl: announced.get("durable streams") ?? "",
          adminUrl: announced.get("admin") ?? "",
          kafkaAddress: announced.get("kafka") ?? "",
        });
      };
      stdout?.on("data", check);
      check();
      void this.closed.then(() => reject(this.#earlyExit()));
    });
  }

  /** Polls a server whose ports are known, and returns the milliseconds since its start. Rejects with its log if it exits first. */
  async untilReady(probe: () => Promise<boolean>, limitMs: number, pollMs?: number): Promise<number> {
    const isReady = async (): Promise<boolean> => {
      if (await probe()) return true;
      if (this.hasExited) throw this.#earlyExit();
      return false;
    };
    await eventually(() => `the server is ready: ${this.logTail()}`, isReady, limitMs, pollMs);
    return performance.now() - this.startedMs;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Sends the signal, and resolves with the exit status. As in a shell, that is 128 plus the number of a fatal signal. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<number> {
    this.signal(signal);
    const exit = await this.exited;
    return exit.signal === null ? (exit.exitCode ?? 1) : 128 + constants.signals[exit.signal];
  }

  async kill(): Promise<void> {
    await this.stop("SIGKILL");
  }

  logTail(): string {
    const path = this.#logPath;
    // The path may be a named pipe, on which a read would block.
    const hasFile = path !== undefined && statSync(path, { throwIfNoEntry: false })?.isFile() === true;
    const text = hasFile ? readFileSync(path, "utf8") : this.#output;
    return (text + this.#errors).slice(-LOG_TAIL_CHARACTERS);
  }

  #earlyExit(): Error {
    const { exitCode, signalCode } = this.child;
    return new Error(`the server exited before it was ready, with ${signalCode ?? exitCode}: ${this.logTail()}`);
  }
}

function spawnServer([file = "", ...words]: readonly string[], options: LaunchOptions): ChildProcess {
  const log = options.logPath === undefined ? null : openSync(options.logPath, "a");
  const stdio: StdioOptions = ["ignore", log ?? "pipe", log ?? (options.showsErrors ? "inherit" : "pipe")];
  if (options.hasChannel) stdio.push("ipc");
  try {
    return spawn(file, words, {
      cwd: options.workingDirectory ?? "/",
      env: options.environment ?? cleanEnvironment(),
      stdio,
      detached: options.isDetached ?? false,
      timeout: options.lifetimeMsMax,
      killSignal: "SIGKILL",
    });
  } finally {
    if (log !== null) closeSync(log);
  }
}
