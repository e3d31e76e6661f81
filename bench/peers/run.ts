/**
 * Installs the servers that the benchmark compares with into `.cache/peers`:
 *
 *   bun bench/peers/run.ts [--install]
 *
 * - the Rust server, crate `durable-streams`, built by cargo from crates.io
 * - the Node server, npm `@durable-streams/server`
 * - wrk, the load generator, a system package, installed with apt-get only if `--install` is given
 *
 * Existing installations are kept. A server that cannot be installed is reported, and the benchmark runs without it.
 */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { NODE_PACKAGE, NODE_VERSION, PEERS_DIRECTORY, RUST_BINARY, RUST_VERSION } from "../lib/subjects.ts";

/** Long enough for a build from source on a small machine. */
const STEP_MS_MAX = 20 * 60_000;

interface Dependency {
  readonly name: string;
  isInstalled(): boolean;
  /** Commands that install it. Empty if the user must install it. */
  readonly steps: readonly (readonly string[])[];
  readonly remedy: string;
}

const nodeDirectory = join(PEERS_DIRECTORY, "node");

function dependencies(isInstalling: boolean): readonly Dependency[] {
  return [
    {
      name: `crate durable-streams ${RUST_VERSION}`,
      isInstalled: () => existsSync(RUST_BINARY),
      steps: [["cargo", "install", "durable-streams", "--version", RUST_VERSION, "--locked", "--root", join(PEERS_DIRECTORY, "rust")]],
      remedy: "it needs cargo 1.75 or newer and a C linker (https://rustup.rs)",
    },
    {
      name: `npm @durable-streams/server ${NODE_VERSION}`,
      isInstalled: () => existsSync(NODE_PACKAGE),
      steps: [["npm", "install", "--prefix", nodeDirectory, "--no-audit", "--no-fund", `@durable-streams/server@${NODE_VERSION}`]],
      remedy: "it needs Node and npm",
    },
    {
      name: "wrk",
      isInstalled: () => Bun.which("wrk") !== null,
      steps: isInstalling ? [["apt-get", "install", "--yes", "wrk"]] : [],
      remedy:
        "install the package wrk (Debian, Ubuntu: apt-get install wrk; or run this with --install); the benchmark cannot run without it",
    },
  ];
}

function install(dependency: Dependency): boolean {
  if (dependency.isInstalled()) {
    console.log(`${dependency.name}: already installed`);
    return true;
  }
  for (const step of dependency.steps) {
    console.log(`${dependency.name}: ${step.join(" ")}`);
    const [program] = step;
    if (program === undefined || Bun.which(program) === null) break;
    const { exitCode } = Bun.spawnSync([...step], { stdio: ["ignore", "inherit", "inherit"], timeout: STEP_MS_MAX });
    if (exitCode !== 0) break;
  }
  if (dependency.isInstalled()) return true;
  console.error(`${dependency.name}: missing; ${dependency.remedy}`);
  return false;
}

mkdirSync(nodeDirectory, { recursive: true });
// Keeps npm from using a package.json in a parent directory.
const manifest = join(nodeDirectory, "package.json");
if (!existsSync(manifest)) writeFileSync(manifest, '{"private":true}\n');
const outcomes = dependencies(process.argv.includes("--install")).map(install);
if (outcomes.includes(false)) process.exitCode = 1;
