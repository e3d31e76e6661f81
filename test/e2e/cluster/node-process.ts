/** Runs `pico serve` as a real process, on loopback ports that stay the same across restarts. The caller must stop it. */

import { closeSync, openSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { cleanEnvironment } from "../../support/clean-environment.ts";
import { collectFile } from "../../support/node-logs.ts";
import { HttpConnection } from "./http-connection.ts";

const root = join(import.meta.dir, "../../..");

/** Long enough for a busy machine. A node that takes longer is broken. */
const START_MS_MAX = 30_000;
/** Polls grow apart as a start takes longer, so that they do not take its CPU time. The measured time is too long by at most this share. */
const READY_POLL_SHARE = 0.05;
const READY_POLL_MS_MIN = 3;
const READY_POLL_MS_MAX = 100;

/** The command that runs `pico`: the executable built by `./compile.sh`, or Bun with the sources. */
export type Program = readonly string[];
export const EXECUTABLE: Program = [join(root, "dist/pico")];
export const SOURCES: Program = [process.execPath, join(root, "src/cli/main.ts")];

export interface Ports {
  readonly pico: number;
  readonly durableStreams: number;
  readonly admin: number;
}

/** Returns three unused ports. */
export async function freePorts(): Promise<Ports> {
  const [pico, durableStreams, admin] = [await freePort(), await freePort(), await freePort()];
  return { pico, durableStreams, admin };
}

export interface NodeOptions {
  readonly program: Program;
  readonly dataDirectory: string;
  readonly ports: Ports;
  /** The file to which stdout and stderr are appended. */
  readonly logPath: string;
  readonly flags?: readonly string[];
  /** Variables added to the environment of this process. */
  readonly environment?: Readonly<Record<string, string>>;
}

export interface NodeExit {
  /** Null if a signal ended the process. */
  readonly exitCode: number | null;
  readonly signal: string | null;
}

export class NodeProcess {
  readonly ports: Ports;
  readonly logPath: string;
  readonly startedMs: number;
  readonly exited: Promise<NodeExit>;
  readonly #child: Bun.Subprocess;

  private constructor(options: NodeOptions, child: Bun.Subprocess, startedMs: number) {
    this.ports = options.ports;
    this.logPath = options.logPath;
    this.startedMs = startedMs;
    this.#child = child;
    this.exited = child.exited.then(() => ({
      exitCode: child.exitCode,
      signal: child.signalCode === null ? null : String(child.signalCode),
    }));
  }

  /** Starts the process without waiting until it is ready. */
  static spawn(options: NodeOptions): NodeProcess {
    const { program, ports, dataDirectory, logPath, flags = [], environment = {} } = options;
    const args = ["serve", "--data-dir", dataDirectory];
    args.push("--listen", `127.0.0.1:${ports.pico}`, "--ds-listen", `127.0.0.1:${ports.durableStreams}`);
    args.push("--admin-listen", `127.0.0.1:${ports.admin}`, "--log-format", "json", ...flags);
    const log = openSync(logPath, "a");
    const startedMs = performance.now();
    const child = Bun.spawn([...program, ...args], {
      cwd: "/",
      env: { ...cleanEnvironment(), ...environment },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    collectFile(logPath, child.exited);
    return new NodeProcess(options, child, startedMs);
  }

  /** Starts the process and resolves once it is ready. */
  static async start(options: NodeOptions): Promise<NodeProcess> {
    const node = NodeProcess.spawn(options);
    await node.ready();
    return node;
  }

  get pid(): number {
    return this.#child.pid;
  }

  get hasExited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  /** Resident memory in bytes. */
  get residentBytes(): number {
    const pages = Number(readFileSync(`/proc/${this.pid}/statm`, "utf8").split(" ")[1]);
    return pages * 4096;
  }

  /** Resolves with the milliseconds from the start of the process to `/ready` 200. */
  async ready(limitMs = START_MS_MAX): Promise<number> {
    const connection = new HttpConnection(this.ports.admin);
    try {
      while (performance.now() - this.startedMs < limitMs) {
        const response = await connection.request({ method: "GET", path: "/ready", timeoutMs: limitMs });
        if (response?.status === 200) return performance.now() - this.startedMs;
        if (this.hasExited) throw new Error(`the node exited before it was ready: ${this.logTail()}`);
        const pauseMs = READY_POLL_SHARE * (performance.now() - this.startedMs);
        await Bun.sleep(Math.min(READY_POLL_MS_MAX, Math.max(READY_POLL_MS_MIN, pauseMs)));
      }
      throw new Error(`the node was not ready after ${limitMs} ms: ${this.logTail()}`);
    } finally {
      connection.close();
    }
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Sends SIGKILL and resolves once the process has exited. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.exited;
  }

  /** Sends SIGTERM and resolves with the exit code. */
  async stop(): Promise<number | null> {
    this.#child.kill("SIGTERM");
    return (await this.exited).exitCode;
  }

  logTail(): string {
    return statSync(this.logPath, { throwIfNoEntry: false })?.isFile() === true ? readFileSync(this.logPath, "utf8").slice(-3000) : "";
  }
}

export interface FailedStart {
  readonly exitCode: number;
  readonly errors: string;
}

/** Runs a `pico serve` that is expected to refuse to start. Logging is off, so stderr contains only the error. */
export async function failedStart(options: Omit<NodeOptions, "logPath">): Promise<FailedStart> {
  const { program, ports, dataDirectory, flags = [] } = options;
  const args = ["serve", "--data-dir", dataDirectory, "--log-level", "silent"];
  args.push("--listen", `127.0.0.1:${ports.pico}`, "--ds-listen", `127.0.0.1:${ports.durableStreams}`);
  args.push("--admin-listen", `127.0.0.1:${ports.admin}`, ...flags);
  const child = Bun.spawn([...program, ...args], { cwd: "/", env: cleanEnvironment(), stdio: ["ignore", "ignore", "pipe"] });
  const timer = setTimeout(() => child.kill("SIGKILL"), START_MS_MAX);
  const [errors, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
  clearTimeout(timer);
  return { exitCode, errors };
}
