/** Runs wrk with `wrk-load.lua` and reads what it measured. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";

const SCRIPT = join(import.meta.dir, "../wrk-load.lua");
/** How long wrk may run past its duration before it counts as hung. */
const GRACE_MS = 20_000;

export interface WrkLoad {
  readonly url: string;
  readonly method: "GET" | "POST";
  /** Requested in turn. In a single path, `{random:N}` stands for a number below N, drawn for each request. */
  readonly paths: readonly string[];
  /** Each as `Name: value`. */
  readonly headers?: readonly string[];
  readonly bodyBytes: number;
  /** A file to send as the body instead. */
  readonly bodyFile?: string;
  readonly connections: number;
  readonly seconds: number;
  /** Where the list of paths is written. */
  readonly directory: string;
}

export interface WrkResult {
  readonly requests: number;
  readonly seconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** Rejects if wrk or any request fails, because failed requests would distort the rate. */
export async function runWrk(load: WrkLoad): Promise<WrkResult> {
  const pathsFile = join(load.directory, "paths.txt");
  writeFileSync(pathsFile, `${load.paths.join("\n")}\n`);
  const options = ["--threads", "1", "--connections", String(load.connections), "--duration", `${load.seconds}s`, "--timeout", "10s"];
  for (const header of load.headers ?? []) options.push("--header", header);
  const scriptArguments = [load.method, pathsFile, String(load.bodyBytes), ...(load.bodyFile === undefined ? [] : [load.bodyFile])];
  const child = Bun.spawn(["wrk", ...options, "--script", SCRIPT, load.url, "--", ...scriptArguments], {
    stdout: "pipe",
    stderr: "pipe",
    timeout: load.seconds * 1000 + GRACE_MS,
  });
  const output = await new Response(child.stdout).text();
  await child.exited;
  const line = output.split("\n").find((text) => text.startsWith("{"));
  if (line === undefined) throw new Error(`wrk printed no result:\n${output}\n${await new Response(child.stderr).text()}`);
  const { requests, microseconds, rejected, broken, timedOut, p50, p99, max } = parseResult(line);
  if (rejected + broken + timedOut > 0) {
    throw new Error(`${requests} requests had ${rejected} error responses, ${broken} socket errors and ${timedOut} timeouts`);
  }
  return { requests, seconds: microseconds / 1e6, p50Ms: p50 / 1000, p99Ms: p99 / 1000, maxMs: max / 1000 };
}

interface ScriptResult {
  readonly requests: number;
  readonly microseconds: number;
  /** Responses with a status of 400 or above. */
  readonly rejected: number;
  readonly broken: number;
  readonly timedOut: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Parses the line that `wrk-load.lua` prints. */
function parseResult(line: string): ScriptResult {
  return JSON.parse(line) as ScriptResult;
}
