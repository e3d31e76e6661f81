/**
 * Runs `pico serve` as a child process that can be killed and restarted with the same ports and data. Uses only APIs that both Bun
 * and Node have. The caller must call `remove`.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cleanEnvironment } from "../support/clean-environment.ts";
import type { CaseStage, TestServer } from "./case-stage.ts";
import { FaultProxy } from "./fault-proxy.ts";

/** The command that runs `pico`. */
export type ServeProgram = readonly string[];

/** The test environment for a suite that runs under Bun or Node. */
export function processStage(program: ServeProgram): CaseStage {
  return {
    startServer: (flags) => ServeProcess.start(program, flags),
    startProxy: (target, rule) => FaultProxy.start(target, rule),
  };
}

export class ServeProcess implements TestServer {
  readonly #program: ServeProgram;
  readonly #flags: readonly string[];
  readonly #directory = mkdtempSync(join(tmpdir(), "pico-client-"));
  #child: ChildProcess | null = null;
  #picoUrl = "http://127.0.0.1:0";
  #durableStreamsUrl = "http://127.0.0.1:0";

  private constructor(program: ServeProgram, flags: readonly string[]) {
    this.#program = program;
    this.#flags = flags;
  }

  /** Starts a server on free ports; resolves once it serves. */
  static async start(program: ServeProgram, flags: readonly string[] = []): Promise<ServeProcess> {
    const server = new ServeProcess(program, flags);
    await server.#spawn();
    return server;
  }

  get picoUrl(): string {
    return this.#picoUrl;
  }

  get durableStreamsUrl(): string {
    return this.#durableStreamsUrl;
  }

  async restart(): Promise<void> {
    await this.#end("SIGKILL");
    await this.#spawn();
  }

  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }

  async revive(): Promise<void> {
    await this.#spawn();
  }

  async remove(): Promise<void> {
    await this.#end("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child;
    this.#child = null;
    if (child === null || child.exitCode !== null || child.signalCode !== null) return;
    const exited = new Promise((resolve) => child.once("exit", resolve));
    child.kill(signal);
    await exited;
  }

  async #spawn(): Promise<void> {
    const [file = "", ...words] = this.#program;
    const args = [...words, "serve", "--data-dir", join(this.#directory, "data"), "--no-admin", "--log-level", "error"];
    args.push("--listen", new URL(this.#picoUrl).host, "--ds-listen", new URL(this.#durableStreamsUrl).host);
    const child = spawn(file, [...args, ...this.#flags], { cwd: "/", env: cleanEnvironment(), stdio: ["ignore", "pipe", "inherit"] });
    this.#child = child;
    let output = "";
    await new Promise<void>((resolve, reject) => {
      child.stdout?.on("data", (chunk: Buffer) => {
        output += chunk.toString("utf8");
        const picoUrl = /^serving on (http:\/\/\S+)/m.exec(output)?.[1];
        const durableStreamsUrl = /^durable streams on (http:\/\/\S+)/m.exec(output)?.[1];
        if (picoUrl === undefined || durableStreamsUrl === undefined) return;
        this.#picoUrl = picoUrl;
        this.#durableStreamsUrl = durableStreamsUrl;
        resolve();
      });
      child.once("error", reject);
      child.once("exit", (code) => reject(new Error(`the server exited with ${code} before it was ready: ${output}`)));
    });
  }
}
