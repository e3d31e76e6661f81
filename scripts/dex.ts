/**
 * Provides and runs a real Dex, an OpenID Connect provider, for tests. Go builds it, in about two minutes of CPU time.
 *
 *   bun scripts/dex.ts build    make .cache/dex/VERSION/dex if it is missing, and print its path
 *
 * Each server listens on a loopback port, and its caller must stop it.
 */
import { existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { findGo, GO_BUILD_ENVIRONMENT } from "./go-build.ts";

const DEX_VERSION = "2.45.1";
/** The commit of that release. Dex's tags are not valid versions of its Go module. */
const MODULE_VERSION = "v0.0.0-20260303133905-11d2eeb52b42";
const PACKAGE = "github.com/dexidp/dex/cmd/dex";
const START_MS_MAX = 90_000;

const DEX_PATH = join(dirname(import.meta.dir), ".cache/dex", DEX_VERSION, "dex");
export const DEX_MISSING = `Dex not found at ${DEX_PATH}; build it with node scripts/bootstrap.mjs scripts/dex.ts build (needs Go)`;

export interface DexServer extends AsyncDisposable {
  readonly issuer: string;
}

/** The members of Dex's configuration other than its address and storage. */
export interface DexConfiguration {
  readonly web?: object;
  readonly [name: string]: unknown;
}

export function dexIssuer(port: number): string {
  return `http://127.0.0.1:${port}/dex`;
}

export function isDexThere(): boolean {
  return existsSync(DEX_PATH);
}

/** `go install` refuses a module that has `replace` directives, so Dex is built as the dependency of an empty module. */
async function buildDex(): Promise<void> {
  if (isDexThere()) return;
  const go = findGo();
  if (go === undefined) throw new Error("Dex needs Go; install it from https://go.dev/dl/");
  console.error(`building Dex ${DEX_VERSION}; this takes a few minutes`);
  mkdirSync(dirname(DEX_PATH), { recursive: true });
  const staging = mkdtempSync(`${DEX_PATH}-partial-`);
  const commands = [
    [go, "mod", "init", "dex-build"],
    [go, "get", `${PACKAGE}@${MODULE_VERSION}`],
    // Unoptimized code builds faster. The flags are those of fake-gcs-server, so that both builds share Go's cache.
    [go, "build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-buildvcs=false", "-o", "dex", PACKAGE],
  ];
  const env = { ...process.env, ...GO_BUILD_ENVIRONMENT, CGO_ENABLED: "0" };
  try {
    for (const command of commands) {
      const child = Bun.spawn(command, { cwd: staging, env, stdio: ["ignore", "ignore", "inherit"] });
      if ((await child.exited) !== 0) throw new Error(`${command.join(" ")} failed; see its output above`);
    }
    renameSync(join(staging, "dex"), DEX_PATH);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

/** Starts a server that keeps its state in memory. It has no connector unless the configuration names one. */
export async function startDex(port: number, configuration: DexConfiguration): Promise<DexServer> {
  if (!isDexThere()) throw new Error(DEX_MISSING);
  const directory = mkdtempSync(join(tmpdir(), "pico-dex-"));
  const address = `127.0.0.1:${port}`;
  const issuer = dexIssuer(port);
  const configurationPath = join(directory, "config.json");
  const web = { ...configuration.web, http: address };
  writeFileSync(configurationPath, JSON.stringify({ ...configuration, issuer, web, storage: { type: "memory" } }));
  const logPath = join(directory, "log");
  const log = openSync(logPath, "a");
  // Dex would otherwise replace each `$` of a password's hash with a variable.
  const env = { HOME: directory, DEX_EXPAND_ENV: "false" };
  const child = Bun.spawn([DEX_PATH, "serve", configurationPath], { cwd: directory, env, stdio: ["ignore", log, log] });
  const stop = async (): Promise<void> => {
    child.kill("SIGKILL");
    await child.exited;
    rmSync(directory, { recursive: true, force: true });
  };
  if (await hasKeysInTime(issuer, child)) return { issuer, [Symbol.asyncDispose]: stop };
  const output = readFileSync(logPath, "utf8").slice(-2000);
  await stop();
  throw new Error(`Dex did not start: ${output}`);
}

async function hasKeysInTime(issuer: string, child: Bun.Subprocess): Promise<boolean> {
  const limitMs = performance.now() + START_MS_MAX;
  while (performance.now() < limitMs && child.exitCode === null) {
    const response = await fetch(`${issuer}/keys`).catch(() => null);
    await response?.body?.cancel();
    if (response?.ok) return true;
    await Bun.sleep(50);
  }
  return false;
}

async function main([verb]: readonly string[]): Promise<number> {
  if (verb !== "build") {
    console.error("usage: scripts/dex.ts build");
    return 2;
  }
  await buildDex();
  console.log(DEX_PATH);
  return 0;
}

if (import.meta.main) process.exit(await main(process.argv.slice(2)));
