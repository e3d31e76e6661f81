/** A server under measurement: a child process that listens on loopback and is monitored through `/proc`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ChildServer } from "../../test/support/child-server.ts";
import { cpuSecondsOf, memoryBytesOf } from "./process-stats.ts";

/** Startup fails if the server is not ready within this time. */
const START_MS_MAX = 60_000;
/** The server is killed if a graceful stop takes longer. */
const STOP_MS_MAX = 60_000;
const POLL_MS = 2;

export interface ServerCommand {
  readonly command: readonly string[];
  /** The server is ready once this URL returns 200 (`ready`) or any response (`any`). */
  readonly probe: { readonly url: string; readonly expects: "ready" | "any" };
}

export class ServerProcess {
  readonly #child: ChildServer;
  /** Milliseconds from the start of the process until it was ready. */
  readonly readyMs: number;

  private constructor(child: ChildServer, readyMs: number) {
    this.#child = child;
    this.readyMs = readyMs;
  }

  /** Output goes to `logFile`. Rejects with the end of the log if the server does not start. */
  static async start({ command, probe }: ServerCommand, logFile: string): Promise<ServerProcess> {
    // A variable rather than a flag, because older versions have no Kafka listener.
    const environment = { PICO_KAFKA_LISTEN: "127.0.0.1:0", ...process.env };
    const child = new ChildServer(command, { environment, workingDirectory: process.cwd(), logPath: logFile });
    try {
      return new ServerProcess(child, await child.untilReady(() => isReady(probe), START_MS_MAX, POLL_MS));
    } catch (cause) {
      await child.kill();
      throw new Error(`${command.join(" ")} did not start`, { cause });
    }
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** Resident memory in bytes. */
  residentBytes(): number {
    return memoryBytesOf(this.pid, "VmRSS");
  }

  /** CPU time used so far by all of its threads, in seconds. */
  cpuSeconds(): number {
    return cpuSecondsOf(this.pid);
  }

  /** Sends SIGTERM, then SIGKILL if the server does not exit in time. */
  async stop(): Promise<void> {
    const timer = setTimeout(() => this.#child.signal("SIGKILL"), STOP_MS_MAX);
    await this.#child.stop();
    clearTimeout(timer);
  }

  async kill(): Promise<void> {
    await this.#child.kill();
  }
}

/** Creates a temporary directory. Set `PICO_BENCH_DIR` to choose the disk to measure. */
export function makeTempDirectory(): string {
  return mkdtempSync(join(process.env.PICO_BENCH_DIR ?? tmpdir(), "pico-bench-"));
}

export function removeDirectory(directory: string): void {
  rmSync(directory, { recursive: true, force: true });
}

async function isReady({ url, expects }: ServerCommand["probe"]): Promise<boolean> {
  try {
    const response = await fetch(url);
    await response.arrayBuffer();
    return expects === "any" || response.status === 200;
  } catch {
    // The server is not listening yet.
    return false;
  }
}
