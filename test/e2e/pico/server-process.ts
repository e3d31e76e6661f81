/**
 * Runs `pico serve` as a child process, on free loopback ports and with a temporary data directory.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cleanEnvironment } from "../../support/clean-environment.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";

const root = join(import.meta.dir, "../../..");

export interface ServerProcess {
  readonly picoUrl: string;
  readonly durableStreamsUrl: string;
  readonly adminUrl: string;
  /** Stops it gracefully; returns its exit code. */
  stop(): Promise<number>;
}

/** Starts a server and waits until it prints its addresses. Throws if it exits first. */
export async function startServer(
  flags: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  program: readonly string[] = CURRENT_PROGRAM,
): Promise<ServerProcess> {
  const directory = mkdtempSync(join(tmpdir(), "pico-server-"));
  const child = Bun.spawn(
    [
      ...program,
      "serve",
      ...["--data-dir", directory],
      ...["--listen", "127.0.0.1:0"],
      ...["--ds-listen", "127.0.0.1:0"],
      ...["--admin-listen", "127.0.0.1:0"],
      ...flags,
    ],
    { cwd: root, env: { ...cleanEnvironment(), ...environment }, stdio: ["ignore", "pipe", "inherit"] },
  );
  async function stop(): Promise<number> {
    child.kill("SIGTERM");
    const exitCode = await child.exited;
    rmSync(directory, { recursive: true, force: true });
    return exitCode;
  }
  const addresses = await readAddresses(child.stdout);
  if (addresses !== null) return { ...addresses, stop };
  await stop();
  throw new Error("the server exited before it started listening");
}

/** Returns the addresses that the server prints, or null if it exits first. Keeps draining its output so that it never blocks. */
async function readAddresses(output: ReadableStream<Uint8Array>): Promise<Omit<ServerProcess, "stop"> | null> {
  const reader = output.getReader();
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return null;
    text += Buffer.from(value).toString("utf8");
    const picoUrl = /^serving on (https?:\/\/\S+)/m.exec(text)?.[1];
    const durableStreamsUrl = /^durable streams on (https?:\/\/\S+)/m.exec(text)?.[1];
    const adminUrl = /^admin on (https?:\/\/\S+)/m.exec(text)?.[1];
    if (picoUrl === undefined || durableStreamsUrl === undefined || adminUrl === undefined) continue;
    void drain(reader);
    return { picoUrl, durableStreamsUrl, adminUrl };
  }
}

async function drain(reader: { read(): Promise<{ done: boolean }> }): Promise<void> {
  while (!(await reader.read()).done);
}
