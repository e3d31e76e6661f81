/**
 * Runs `pico serve` as a child process, on free loopback ports and with a temporary data directory.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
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
  const server = new ChildServer([...program, "serve", "--data-dir", directory, ...ANY_PORTS, ...flags], {
    workingDirectory: root,
    environment: { ...cleanEnvironment(), ...environment },
    showsErrors: true,
  });
  async function stop(): Promise<number> {
    const exitCode = await server.stop();
    rmSync(directory, { recursive: true, force: true });
    return exitCode;
  }
  try {
    const { picoUrl, durableStreamsUrl, adminUrl } = await server.addresses();
    return { picoUrl, durableStreamsUrl, adminUrl, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
