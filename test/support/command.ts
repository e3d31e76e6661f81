/**
 * Runs the CLI as a real process: `pico serve` on free loopback ports, and one-shot commands. The caller must stop
 * any node that it starts.
 */

import { ChildServer } from "./child-server.ts";
import { cleanEnvironment } from "./clean-environment.ts";
import { CURRENT_PROGRAM } from "./pico-program.ts";

export interface CommandEnd {
  readonly exitCode: number;
  readonly output: string;
  readonly errors: string;
}

/** Runs a command to completion, with `input` on stdin. */
export async function runCommand(args: readonly string[], input = "", environment: Record<string, string> = {}): Promise<CommandEnd> {
  const env = { ...cleanEnvironment(), ...environment };
  const child = Bun.spawn([...CURRENT_PROGRAM, ...args], { cwd: "/", env, stdio: [Buffer.from(input), "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, output, errors };
}

export interface ServingNode {
  readonly picoUrl: string;
  readonly durableStreamsUrl: string;
  /** Stops the node gracefully and resolves with its exit code. */
  stop(): Promise<number>;
  /** Kills the node with SIGKILL. */
  kill(): Promise<number>;
}

/** Starts a node and waits until it is serving. Throws with its stderr if it exits first. */
export async function serveNode(dataDirectory: string, flags: readonly string[] = [], listen = "127.0.0.1:0"): Promise<ServingNode> {
  const args = ["serve", "--data-dir", dataDirectory, "--listen", listen, "--ds-listen", "127.0.0.1:0", "--no-admin", ...flags];
  const server = new ChildServer([...CURRENT_PROGRAM, ...args]);
  const { picoUrl, durableStreamsUrl } = await server.addresses("durable streams");
  return { picoUrl, durableStreamsUrl, stop: () => server.stop(), kill: () => server.stop("SIGKILL") };
}
