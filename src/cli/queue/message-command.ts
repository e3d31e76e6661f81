/**
 * Runs the command of `pico queue work`. A message reaches it only through stdin and the environment, never through its arguments.
 *
 * Each run has its own process group. So a Ctrl-C at the terminal does not reach it, and ending it also ends what it has started.
 */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { PassThrough, type Readable, type Writable } from "node:stream";
import type { PicoClient } from "../../client/pico-client.ts";
import { errorWithoutStack } from "../../client/queue/core/error-text.ts";
import { PermanentError, type QueueMessage, SnoozeError } from "../../client/queue/core/message.ts";
import { decodeUtf8, EMPTY_BYTES } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/units.ts";
import type { ProgramProcess } from "../framework/program-process.ts";

/** EX_DATAERR of `sysexits.h`: the input is wrong, so a retry cannot help. */
export const EXIT_CODE_REJECT = 65;
/** EX_TEMPFAIL of `sysexits.h`. It snoozes only if the worker has a delay for that, and is otherwise a failure like any other. */
export const EXIT_CODE_SNOOZE = 75;
const ERROR_TAIL_CHARACTERS = 500;
/** The time between SIGTERM and SIGKILL. */
const END_GRACE_MS = 5000;
const GROUP_POLL_MS = 50;
/** A process that the command left in the background may keep stderr open. */
const STDERR_GRACE_MS = 200;
/** A longer key could exceed the system's limit for the environment. */
const KEY_BYTES_MAX = 32 * KIB;

type Child = ChildProcessByStdio<Writable, Readable | null, Readable>;

export class MessageCommand {
  /** Each promise resolves with the exit code or signal. */
  readonly #running = new Map<Child, Promise<number | string>>();
  /** The commands that have had SIGTERM, but not yet SIGKILL. */
  readonly #ending = new WeakSet<Child>();
  /** The commands that got SIGTERM before they exited. Many programs then exit with 0, although their work is not done. */
  readonly #interrupted = new WeakSet<Child>();

  constructor(
    private readonly self: ProgramProcess,
    private readonly program: string,
    private readonly programArguments: readonly string[],
    private readonly snoozeMs: number | null,
  ) {}

  get runningCount(): number {
    return this.#running.size;
  }

  /** Returns the job's result. Rejects unless the command exits with 0 by itself, and with a `PicoError` if it cannot be started. */
  async run(message: QueueMessage, queue: string, client: PicoClient): Promise<string | null> {
    const child = await this.#start(message, queue);
    const endReports = child.stdout === null ? null : reportLines(child.stdout, message);
    let errorTail = "";
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.self.errors.write(text);
      errorTail = (errorTail + text).slice(-ERROR_TAIL_CHARACTERS);
    });
    const exited = this.#watch(child);
    if (message.signal.aborted) this.#end(child);
    else message.signal.addEventListener("abort", () => this.#end(child), { once: true });
    let inputFailure: Error | null = null;
    this.#writeInput(child, message, client).catch((error: unknown) => {
      inputFailure = errorWithoutStack(`failed to download the payload: ${messageOf(error)}`);
      // Closing stdin instead would pass a part of the payload off as the whole.
      this.#signal(child, "SIGKILL");
    });
    const exit = await exited;
    const lastLine = (await endReports?.()) ?? null;
    if (exit === 0 && this.#interrupted.has(child)) throw errorWithoutStack("exit code 0 after SIGTERM, so the work may be incomplete");
    if (exit === 0) return lastLine;
    if (exit === EXIT_CODE_SNOOZE && this.snoozeMs !== null) throw new SnoozeError(this.snoozeMs);
    const text = `${typeof exit === "number" ? `exit code ${exit}` : `ended by ${exit}`}${errorTail.trim() === "" ? "" : `: ${errorTail.trim()}`}`;
    throw exit === EXIT_CODE_REJECT ? new PermanentError(text) : (inputFailure ?? errorWithoutStack(text));
  }

  endAll(): void {
    for (const child of this.#running.keys()) this.#end(child);
  }

  /** Resolves once no command runs, including those that timed out. */
  async whenIdle(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  async #start({ label, attempt, key, ref, firstRef, priority, hasOutput }: QueueMessage, queue: string): Promise<Child> {
    const keyText = key === null || key.length > KEY_BYTES_MAX || key.includes(0) ? null : decodeUtf8(key);
    const env = {
      ...this.self.environment,
      PICO_QUEUE: queue,
      PICO_MESSAGE_REF: ref,
      PICO_MESSAGE_FIRST_REF: firstRef,
      PICO_MESSAGE_POSITION: label,
      PICO_MESSAGE_ATTEMPT: String(attempt),
      PICO_MESSAGE_PRIORITY: String(priority),
      PICO_MESSAGE_KEY: keyText ?? undefined,
    };
    try {
      const stdout = hasOutput ? "pipe" : "inherit";
      const child = spawn(this.program, this.programArguments, { env, detached: true, stdio: ["pipe", stdout, "pipe"] }) as Child;
      await new Promise((resolve, reject) => child.once("spawn", resolve).on("error", reject));
      return child;
    } catch (error) {
      const remedy = "a script needs a first line such as #!/bin/sh that names an existing program, and Unix line endings";
      throw new PicoError(
        "settings",
        `cannot run ${JSON.stringify(this.program)} (${messageOf(error)}); ${remedy}`,
        { isStartup: true },
        error,
      );
    }
  }

  #watch(child: Child): Promise<number | string> {
    const exited = new Promise<number | string>((resolve) => {
      child.once("exit", (code, signal) => {
        const finish = () => {
          timer.cancel();
          resolve(code ?? signal ?? "a signal");
        };
        const timer = this.self.clock.schedule(STDERR_GRACE_MS, finish);
        child.once("close", finish);
      });
    }).then(async (exit) => {
      // A shell ends at once, while the program that it started may still be cleaning up.
      while (this.#ending.has(child) && this.#signal(child, 0)) await sleep(this.self.clock, GROUP_POLL_MS);
      this.#running.delete(child);
      return exit;
    });
    this.#running.set(child, exited);
    return exited;
  }

  /** A command need not read its input, so a failed write is no error. */
  async #writeInput({ stdin }: Child, { body, payload, signal }: QueueMessage, client: PicoClient): Promise<void> {
    stdin.on("error", () => {});
    for await (const chunk of payload === null ? [body ?? EMPTY_BYTES] : client.payload(payload, { signal }).stream()) {
      if (await new Promise((resolve) => stdin.write(chunk, resolve))) return;
    }
    stdin.end();
  }

  #end(child: Child): void {
    if (child.exitCode === null) this.#interrupted.add(child);
    this.#signal(child, "SIGTERM");
    this.#ending.add(child);
    const timer = this.self.clock.schedule(END_GRACE_MS, () => {
      this.#signal(child, "SIGKILL");
      this.#ending.delete(child);
    });
    void Promise.resolve(this.#running.get(child)).then(() => timer.cancel());
  }

  /** Returns whether any process of the command is left. Signal 0 only checks that. */
  #signal(child: Child, signal: NodeJS.Signals | 0): boolean {
    if (child.pid === undefined || !this.#running.has(child)) return false;
    try {
      return process.kill(-child.pid, signal);
    } catch {
      // The group has just ended, or the system has no process groups.
      return signal !== 0 && child.kill(signal);
    }
  }
}

/**
 * Reports each line of `stdout`. The returned function ends that, and resolves with the last line. It does not wait for the end of `stdout`,
 * which a process in the background may keep open, but it does count a last line that has no line break.
 */
function reportLines(stdout: Readable, message: QueueMessage): () => Promise<string | null> {
  const input = stdout.pipe(new PassThrough(), { end: false });
  const lines = createInterface(input);
  const closed = new Promise((resolve) => lines.once("close", resolve));
  let lastLine: string | null = null;
  lines.on("line", (line) => {
    lastLine = line;
    void message.report(line);
  });
  return async () => {
    stdout.unpipe(input).resume();
    input.end();
    await closed;
    return lastLine;
  };
}
