/** Runs `pico serve` as a real process, on loopback ports that stay the same across restarts. The caller must stop it. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { ChildServer } from "../../support/child-server.ts";
import { cleanEnvironment } from "../../support/clean-environment.ts";
import { HttpConnection } from "./http-connection.ts";

const root = join(import.meta.dir, "../../..");

/** Long enough for a busy machine. A node that takes longer is broken. */
const START_MS_MAX = 30_000;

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

export class NodeProcess extends ChildServer {
  readonly ports: Ports;
  readonly logPath: string;
  readonly scheme: "http" | "https";

  /** Starts the process without waiting until it is ready. */
  constructor(options: NodeOptions) {
    const { ports, logPath, environment } = options;
    super(serveCommand(options, ["--log-format", "json"]), { logPath, environment: { ...cleanEnvironment(), ...environment } });
    this.ports = ports;
    this.logPath = logPath;
    this.scheme = options.flags?.includes("--tls-cert") ? "https" : "http";
  }

  /** Starts the process and resolves once it is ready. */
  static async start(options: NodeOptions): Promise<NodeProcess> {
    const node = new NodeProcess(options);
    await node.ready();
    return node;
  }

  /** Resident memory in bytes. */
  get residentBytes(): number {
    const pages = Number(readFileSync(`/proc/${this.pid}/statm`, "utf8").split(" ")[1]);
    return pages * 4096;
  }

  /** Resolves with the milliseconds from the start of the process to `/ready` 200. With TLS, this process must trust the certificate. */
  async ready(limitMs = START_MS_MAX): Promise<number> {
    if (this.scheme === "https") return this.untilReady(() => isSuccess(`https://127.0.0.1:${this.ports.admin}/ready`), limitMs);
    const connection = new HttpConnection(this.ports.admin);
    const isReady = async () => (await connection.request({ method: "GET", path: "/ready", timeoutMs: limitMs }))?.status === 200;
    try {
      return await this.untilReady(isReady, limitMs);
    } finally {
      connection.close();
    }
  }
}

function isSuccess(url: string): Promise<boolean> {
  return fetch(url).then(
    ({ ok }) => ok,
    () => false,
  );
}

export interface FailedStart {
  /** Null if the node kept running and was killed. */
  readonly exitCode: number | null;
  readonly errors: string;
}

/** Runs a `pico serve` that is expected to refuse to start. Logging is off, so stderr contains only the error. */
export async function failedStart(options: Omit<NodeOptions, "logPath">): Promise<FailedStart> {
  const server = new ChildServer(serveCommand(options, ["--log-level", "silent"]), { lifetimeMsMax: START_MS_MAX });
  const { exitCode } = await server.exited;
  await server.closed;
  return { exitCode, errors: server.errors };
}

function serveCommand({ program, ports, dataDirectory, flags = [] }: Omit<NodeOptions, "logPath">, logFlags: readonly string[]): string[] {
  const listeners = [
    ...["--listen", `127.0.0.1:${ports.pico}`],
    ...["--ds-listen", `127.0.0.1:${ports.durableStreams}`],
    ...["--admin-listen", `127.0.0.1:${ports.admin}`],
  ];
  return [...program, "serve", "--data-dir", dataDirectory, ...listeners, ...logFlags, ...flags];
}
