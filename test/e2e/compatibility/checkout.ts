/** Runs `pico` from a checkout, either this one or a released one. */

import { join } from "node:path";
import { ChildServer } from "../../support/child-server.ts";
import { NO_CONFIG, RUNTIME_SETTINGS } from "../../support/clean-environment.ts";
import { eventually } from "../../support/eventually.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";

export const THIS_CHECKOUT = join(import.meta.dir, "../../..");

export const WAIT_MS_MAX = 120_000;

export interface RunOptions {
  readonly environment?: Readonly<Record<string, string>>;
  readonly input?: string;
  readonly bunFlags?: readonly string[];
}

export interface CommandResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface Server extends AsyncDisposable {
  readonly pico: string;
  readonly ds: string;
  readonly admin: string;
  /** Resolves with the exit code. */
  stop(signal: "SIGTERM" | "SIGKILL"): Promise<number>;
}

/** A variable, because the first release would reject the flag. */
const ANY_KAFKA_PORT = { PICO_KAFKA_LISTEN: "127.0.0.1:0" };

/** Versions of Bun differ in their HTTP and in the bytes that they compress to, so `extractRelease` gives each release a link to its own. */
export function bunOf(checkout: string): string {
  return checkout === THIS_CHECKOUT ? process.execPath : join(checkout, "bun");
}

function programOf(checkout: string, bunFlags: readonly string[] = []): readonly string[] {
  if (checkout === THIS_CHECKOUT && bunFlags.length === 0) return CURRENT_PROGRAM;
  return [bunOf(checkout), ...bunFlags, join(checkout, "src/cli/main.ts")];
}

function environmentOf(options: RunOptions): Record<string, string | undefined> {
  return { HOME: process.env.HOME, ...ANY_KAFKA_PORT, ...RUNTIME_SETTINGS, ...NO_CONFIG, ...options.environment };
}

export async function runPico(checkout: string, words: readonly string[], options: RunOptions = {}): Promise<CommandResult> {
  const child = Bun.spawn([...programOf(checkout, options.bunFlags), ...words], {
    cwd: "/",
    env: environmentOf(options),
    stdio: [Buffer.from(options.input ?? ""), "pipe", "pipe"],
  });
  const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, stdout, stderr };
}

/** Starts `pico serve` and waits until it has announced its three listeners. */
export async function startServer(checkout: string, flags: readonly string[], options: RunOptions = {}): Promise<Server> {
  const server = new ChildServer([...programOf(checkout, options.bunFlags), "serve", ...flags], { environment: environmentOf(options) });
  const { picoUrl: pico, durableStreamsUrl: ds, adminUrl: admin } = await server.addresses();
  return { pico, ds, admin, stop: (signal) => server.stop(signal), [Symbol.asyncDispose]: () => server.kill() };
}

/** Like `fetch`, but repeats the request after a 503, which a node on a slow machine gives while it opens a stream. */
export async function fetchWithRetry(url: string, request: RequestInit = {}): Promise<Response> {
  const deadline = performance.now() + WAIT_MS_MAX;
  for (;;) {
    const response = await fetch(url, request);
    if (response.status !== 503 || performance.now() > deadline) return response;
    await response.bytes();
    await Bun.sleep(200);
  }
}

export async function getJson<T>(url: string, request: RequestInit = {}): Promise<T> {
  const response = await fetchWithRetry(url, request);
  if (!response.ok) throw new Error(`GET ${url} returned ${response.status}: ${await response.text()}`);
  return (await response.json()) as T;
}

/** Waits until `server` reports a node as ended, or as live with a heartbeat. */
export function waitForNode(server: Server, nodeId: number, state: "live" | "ended"): Promise<void> {
  type Nodes = { nodes: { nodeId: number; state: string; heartbeatAgeMs: number | null }[] };
  return eventually(
    `node ${nodeId} is ${state}`,
    async () => {
      const node = (await getJson<Nodes>(`${server.admin}/admin/nodes`)).nodes.find((candidate) => candidate.nodeId === nodeId);
      return node?.state === state && (state === "ended" || node.heartbeatAgeMs !== null);
    },
    WAIT_MS_MAX,
  );
}
