/** The servers to measure: how to start each with durable storage, and how the report describes it. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import type { MinimalStage } from "./minimal-server.ts";
import type { ServerCommand } from "./server-process.ts";

const ROOT = join(import.meta.dir, "../..");
/** Where `bench/peers/run.ts` puts the peers. */
export const PEERS_DIRECTORY = join(ROOT, ".cache/peers");
export const RUST_VERSION = "0.1.5";
export const NODE_VERSION = "0.3.7";
export const RUST_BINARY = join(PEERS_DIRECTORY, "rust/bin/durable-streams-server");
export const NODE_PACKAGE = join(PEERS_DIRECTORY, "node/node_modules/@durable-streams/server");

export type SubjectId = "pico" | "baseline" | "rust" | "node" | MinimalStage;

/** Base URLs of a started server, without a trailing slash; null if it does not speak the protocol. */
export interface Endpoints {
  readonly durableStreams: string;
  readonly pico: string | null;
}

export interface Subject {
  readonly id: SubjectId;
  /** For the report: program, version, settings. */
  readonly description: string;
  /** Returns a command that serves `directory` on free ports, and the resulting URLs. */
  prepare(directory: string): Promise<ServerCommand & { readonly endpoints: Endpoints }>;
}

export interface OurServerOptions {
  readonly id: "pico" | "baseline";
  /** Root of a checkout. */
  readonly checkout: string;
  /** Run the sources even if there is a compiled executable. */
  readonly fromSource: boolean;
  /** Run this instead of the checkout's program. */
  readonly executable?: string | undefined;
  readonly flags: readonly string[];
}

/** Runs PicoMQ from the compiled executable if it is up to date, otherwise from the sources. */
export function ourServer({ id, checkout, fromSource, executable, flags }: OurServerOptions): Subject {
  const binary = executable ?? join(checkout, "dist/pico");
  const useBinary = executable !== undefined || (!fromSource && isCurrent(binary, checkout));
  const program = useBinary ? [binary] : [process.execPath, join(checkout, "src/cli/main.ts")];
  const commit = executable ?? runText(["git", "-C", checkout, "rev-parse", "--short=12", "HEAD"]);
  const settings = flags.length === 0 ? "default settings" : flags.join(" ");
  return {
    id,
    description: `PicoMQ ${commit}, ${useBinary ? "compiled" : `sources on Bun ${Bun.version}`}, ${flags.some((flag) => flag.includes("s3:")) ? "" : "local-disk WAL (fdatasync before each ack), "}${settings}`,
    async prepare(directory) {
      const [pico, durableStreams, admin] = [await freePort(), await freePort(), await freePort()];
      const listeners = [
        "--listen",
        `127.0.0.1:${pico}`,
        "--ds-listen",
        `127.0.0.1:${durableStreams}`,
        "--admin-listen",
        `127.0.0.1:${admin}`,
      ];
      return {
        command: [...program, "serve", "--data-dir", directory, ...listeners, "--log-level", "warn", ...flags],
        probe: { url: `http://127.0.0.1:${admin}/ready`, expects: "ready" },
        endpoints: { durableStreams: `http://127.0.0.1:${durableStreams}`, pico: `http://127.0.0.1:${pico}` },
      };
    },
  };
}

/** Like `nodePeer`, returns null if `bench/peers/run.ts` has not installed the server. */
export function rustPeer(): Subject | null {
  if (!existsSync(RUST_BINARY)) return null;
  return {
    id: "rust",
    description: `crate durable-streams ${RUST_VERSION}, --durability wal (its default: fdatasync of a sharded WAL before each ack)`,
    async prepare(directory) {
      const port = await freePort();
      const url = `http://127.0.0.1:${port}`;
      const command = [RUST_BINARY, "--host", "127.0.0.1", "--port", String(port), "--data-dir", directory, "--durability", "wal"];
      return { command, probe: { url: `${url}/ready`, expects: "any" }, endpoints: { durableStreams: url, pico: null } };
    },
  };
}

export function nodePeer(): Subject | null {
  if (!existsSync(NODE_PACKAGE)) return null;
  return {
    id: "node",
    description: `npm @durable-streams/server ${NODE_VERSION} on Node ${runText(["node", "--version"])}, dataDir set (fdatasync of the stream's file before each ack)`,
    async prepare(directory) {
      const port = await freePort();
      const url = `http://127.0.0.1:${port}`;
      const command = ["node", join(ROOT, "bench/peers/node-server.mjs"), NODE_PACKAGE, directory, String(port)];
      return { command, probe: { url: `${url}/ready`, expects: "any" }, endpoints: { durableStreams: url, pico: null } };
    },
  };
}

/** Accepts appends, and nothing else. */
export function minimalServer(stage: MinimalStage): Subject {
  return {
    id: stage,
    description: `a stage of bench/lib/minimal-server.ts on Bun ${Bun.version}`,
    async prepare(directory) {
      const port = await freePort();
      const url = `http://127.0.0.1:${port}`;
      const command = [process.execPath, join(import.meta.dir, "minimal-server.ts"), stage, String(port), directory];
      return { command, probe: { url, expects: "any" }, endpoints: { durableStreams: url, pico: null } };
    },
  };
}

/** Returns true if the executable was built from the current sources. */
function isCurrent(binary: string, checkout: string): boolean {
  if (!existsSync(binary)) return false;
  const built = /\(([0-9a-f]{12})\)/.exec(runText([binary, "--version"]))?.[1];
  if (built === undefined) return false;
  const difference = Bun.spawnSync(["git", "-C", checkout, "diff", "--quiet", built, "--", "src", "public", "package.json"]);
  return difference.exitCode === 0;
}

function runText(command: string[]): string {
  return Bun.spawnSync(command, { stderr: "ignore" }).stdout.toString().trim();
}
