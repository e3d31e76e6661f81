/** The stores of one load, and the processes that run on them with or without the memory limit. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import type { MinioServer } from "../../scripts/minio.ts";
import type { PostgresServer } from "../../scripts/postgres.ts";
import { ChildServer, type ServerExit } from "../../test/support/child-server.ts";
import { type ControlGroup, makeControlGroup } from "../../test/support/control-group.ts";
import { eventually } from "../../test/support/eventually.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";

export const SETUP_NAMES = ["bucket", "bucket-wal", "files"] as const;

const POLL_MS = 100;
const SAMPLE_MS = 50;
const WAIT_MS_MAX = 300_000;

export interface SiteOptions {
  readonly executable: string;
  /** The command for the processes with ample memory. @default the executable */
  readonly ampleCommand?: readonly string[];
  readonly setup: (typeof SETUP_NAMES)[number];
  readonly limitBytes: number;
  /** Null for files. */
  readonly minio: MinioServer | null;
  /** Unused for files. */
  readonly postgres: PostgresServer | null;
}

export interface SiteNode {
  readonly url: string;
  readonly adminUrl: string;
  readonly kafkaAddress: string;
  /** Ends it with `kill -9`. */
  crash(): Promise<void>;
}

/** `limited` runs in the control group, and counts for the peak. */
export type Memory = "limited" | "ample";

export class Site {
  readonly directory: string = makeTempDirectory();
  /** The largest resident memory of a limited process, with the pages of the executable. */
  peakBytes = 0;
  wasKilled = false;
  readonly #group: ControlGroup;
  readonly #ownExecutable: string = join(this.directory, "pico");
  readonly #crashed = new Set<ChildServer>();
  readonly #running = new Map<ChildServer, Promise<void>>();
  readonly #databases = new Map<string, string>();

  constructor(readonly options: SiteOptions) {
    this.#group = makeControlGroup(options.limitBytes);
    this.#group.copyExecutable(options.executable, this.#ownExecutable);
  }

  /** Returns the flags that name the stores of a cluster. A restore needs a second one. */
  async locations(cluster = "original"): Promise<string[]> {
    const { minio, postgres, setup } = this.options;
    const directory = ["--data-dir", join(this.directory, cluster)];
    if (minio === null || postgres === null) return directory;
    const database = this.#databases.get(cluster) ?? (await postgres.makeDatabase());
    this.#databases.set(cluster, database);
    const wal = setup === "bucket" ? ["--wal", "meta"] : [];
    return [...directory, "--meta-url", postgres.url(database), "--storage", minio.uri(`/${cluster}`), ...wal];
  }

  async startNode(memory: Memory, flags: readonly string[] = [], cluster = "original"): Promise<SiteNode> {
    const [pico = "", admin = "", kafka = ""] = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
    const listeners = ["--listen", pico, "--admin-listen", admin, "--kafka-listen", kafka, "--no-ds"];
    const child = this.#spawn(memory, ["serve", ...listeners, ...(await this.locations(cluster)), ...flags]);
    const adminUrl = `http://${admin}`;
    await child.untilReady(async () => (await fetch(`${adminUrl}/ready`).catch(() => null))?.ok === true, WAIT_MS_MAX, POLL_MS);
    return { url: `http://${pico}`, adminUrl, kafkaAddress: kafka, crash: () => this.#crash(child) };
  }

  /** Runs a command of `pico`, and throws unless it succeeds. */
  async run(memory: Memory, args: readonly string[]): Promise<void> {
    const child = this.#spawn(memory, args);
    await this.#running.get(child);
    if ((await child.exited).exitCode !== 0) throw new Error(`pico ${args[0]} failed: ${this.#logEnd()}`);
  }

  /** Runs `work` while the bucket responds to nothing. Files cannot be stalled. */
  async withStalledStore(work: () => Promise<void>): Promise<void> {
    const { minio } = this.options;
    if (minio === null) return work();
    process.kill(minio.processId, "SIGSTOP");
    try {
      await work();
    } finally {
      process.kill(minio.processId, "SIGCONT");
    }
  }

  async until(what: string, isReached: () => Promise<boolean>): Promise<void> {
    const check = async (): Promise<boolean> => {
      if (await isReached()) return true;
      if (this.wasKilled) throw new Error(`gave up waiting until ${what}`);
      return false;
    };
    await eventually(what, check, WAIT_MS_MAX, POLL_MS);
  }

  async close(): Promise<void> {
    // A process that the kernel has just killed must not be taken for one that this ends.
    await Bun.sleep(POLL_MS);
    await Promise.all([...this.#running.keys()].map((child) => this.#crash(child)));
    this.#group[Symbol.dispose]();
    removeDirectory(this.directory);
  }

  #spawn(memory: Memory, args: readonly string[]): ChildServer {
    const { executable, minio, ampleCommand = [executable] } = this.options;
    const environment = { ...process.env, ...minio?.environment };
    const command = memory === "limited" ? this.#group.wrap([this.#ownExecutable, ...args]) : [...ampleCommand, ...args];
    const child = new ChildServer(command, { environment, workingDirectory: process.cwd(), logPath: join(this.directory, "log") });
    const sampler = memory === "limited" ? setInterval(() => this.#notePeak(child), SAMPLE_MS) : undefined;
    const onExit = ({ signal }: ServerExit): void => {
      clearInterval(sampler);
      this.#running.delete(child);
      this.wasKilled ||= signal === "SIGKILL" && !this.#crashed.has(child);
    };
    this.#running.set(child, child.exited.then(onExit));
    return child;
  }

  /** The figure that the kernel reports at the exit would include the memory of this process, from before the `exec`. */
  #notePeak({ pid }: ChildServer): void {
    try {
      this.peakBytes = Math.max(this.peakBytes, memoryBytesOf(pid, "VmHWM") || 0);
    } catch {
      // The process has just exited.
    }
  }

  async #crash(child: ChildServer): Promise<void> {
    this.#crashed.add(child);
    child.signal("SIGKILL");
    await this.#running.get(child);
  }

  #logEnd(): string {
    return readFileSync(join(this.directory, "log"), "utf8").trim().split("\n").at(-1) ?? "";
  }
}
