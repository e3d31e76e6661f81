/** The npm package, installed from a tarball and from git. These tests need the npm registry. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { version } from "../../../package.json";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
import { IS_LONG_RUN, inLongRun } from "../../support/long-run.ts";
import { CHECKOUT, createMachine, installInto, type Machine, snapshotCheckout, TSC } from "./install.ts";

setDefaultTimeout(600_000);

/** `--no` keeps npx from downloading an unrelated package if the command is missing. */
const NPX_PICO = ["npx", "--no", "--", "pico"];

const CONSUMER = `
import { isStreamError, PicoClient, type PicoRecord } from "picomq/client";

declare const process: { argv: string[] };
const stream = new PicoClient({ url: process.argv[2] ?? "" }).stream(process.argv[3] ?? "");
await stream.create({ contentType: "text/plain" });
await stream.append("hello");
const records: readonly PicoRecord[] = (await stream.read({ from: 0 })).records;
const error = await stream.append("late", { expectedTail: 0 }).catch((reason: unknown) => reason);
console.log(records.map((record) => record.text()).join(), isStreamError(error, "match_failed"));

// @ts-expect-error: a position is a number. This compiles only if the package has real types.
export const misuse = () => stream.read({ from: "0007" });
`;

let scratch: string;
let machine: Machine;
let repository: string;

beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), "pico-package-"));
  machine = createMachine(scratch);
  repository = join(scratch, "repository");
  await snapshotCheckout(machine, repository);
});

afterAll(() => rmSync(scratch, { recursive: true, force: true }));

interface Server extends AsyncDisposable {
  readonly child: ChildServer;
  readonly url: string;
  readonly adminUrl: string;
  /** Resolves once the server itself has exited, not only the process that launched it. */
  readonly stdout: Promise<string>;
  /** Signals the whole process group, as a terminal does for Ctrl-C. */
  signalGroup(signal: NodeJS.Signals): void;
}

async function serve(command: readonly string[], cwd: string): Promise<Server> {
  const child = new ChildServer([...command, ...ANY_PORTS], { workingDirectory: cwd, environment: machine.environment, isDetached: true });
  let hasEnded = false;
  const stdout = child.closed.then(() => {
    hasEnded = true;
    return child.output;
  });
  const { picoUrl: url, adminUrl } = await child.addresses();
  const signalGroup = (signal: NodeJS.Signals): void => void process.kill(-child.pid, signal);
  const dispose = async (): Promise<void> => {
    if (!hasEnded) signalGroup("SIGKILL");
    await stdout;
  };
  return { child, url, adminUrl, stdout, signalGroup, [Symbol.asyncDispose]: dispose };
}

function filesUnder(directory: string): string[] {
  return [...new Bun.Glob("**").scanSync({ cwd: directory, dot: true })].sort();
}

// For an install from git, npm first installs every development dependency and compiles the client. Then it packs the same tarball.
describe.each(["tarball", ...inLongRun("git")])("installed from %s", (source) => {
  let project: string;
  let pico: string;
  let installedFiles: string[];

  const modificationTimes = (): string[] =>
    filesUnder(join(project, "node_modules")).map((file) => `${file} ${statSync(join(project, "node_modules", file)).mtimeMs}`);

  beforeAll(async () => {
    project = join(scratch, `project from ${source}`);
    pico = join(project, "node_modules/.bin/pico");
    if (source === "git") {
      await installInto(machine, project, [`git+file://${repository}`]);
    } else {
      await machine.mustRun(["npm", "pack", "--pack-destination", scratch], repository);
      await installInto(machine, project, ["--ignore-scripts", join(scratch, `picomq-${version}.tgz`)]);
    }
    installedFiles = modificationTimes();
  });

  test("the package has no tests, benchmarks or development scripts", () => {
    const entries = readdirSync(join(project, "node_modules/picomq")).filter((name) => name !== "node_modules");
    expect(entries.sort()).toEqual(["CHANGELOG.md", "LICENSE", "README.md", "bin", "dist", "package.json", "public", "src"]);
    expect(readdirSync(join(project, "node_modules/picomq/dist")).sort()).toEqual(["client", "commonjs"]);
  });

  test("npx pico serve serves the dashboard and explorer, stops at Ctrl-C, and keeps its data in the user's directory", async () => {
    const cwd = join(project, "subdirectory");
    mkdirSync(cwd);
    await using first = await serve([...NPX_PICO, "serve"], cwd);
    for (const path of ["/", "/docs", "/openapi.json", "/docs/swagger-ui-bundle.js", "/docs/LICENSE", "/uplot/uPlot.iife.min.js"]) {
      const response = await fetch(first.adminUrl + path);
      expect([path, response.status, (await response.text()).length > 100]).toEqual([path, 200, true]);
    }
    await machine.mustRun([...NPX_PICO, "create", "/lines", "--endpoint", first.url], cwd);
    const appended = await machine.run([...NPX_PICO, "append", "/lines", "--endpoint", first.url], cwd, "one\ntwo\n");
    expect(appended).toEqual({ exitCode: 0, output: "start=0 next=1\nstart=1 next=2\n" });
    first.signalGroup("SIGINT");
    expect(await first.stdout).toContain("shutting down");
    expect(existsSync(join(cwd, "data/meta.db"))).toBe(true);

    await using second = await serve([pico, "serve", "--data-dir", "subdirectory/data"], project);
    expect(await machine.mustRun([pico, "read", "/lines", "--endpoint", second.url], cwd)).toBe("0\tone\n1\ttwo\n");
    expect((await machine.run([...NPX_PICO, "head", "/missing", "--endpoint", second.url], cwd)).exitCode).toBe(1);
    expect((await machine.run([...NPX_PICO, "--no-such-flag"], cwd)).exitCode).toBe(2);
  });

  test.each(["SIGTERM", "SIGINT"] as const)("%s to the pico command stops the server gracefully", async (signal) => {
    await using server = await serve([pico, "serve"], project);
    expect(await server.child.stop(signal)).toBe(0);
    expect(await server.stdout).toContain("shutting down");
  });

  test("SIGTERM to npx stops the server gracefully", async () => {
    await using server = await serve([...NPX_PICO, "serve"], project);
    server.child.signal("SIGTERM");
    expect(await server.stdout).toContain("shutting down");
  });

  test("SIGKILL to the pico command does not leave the server running", async () => {
    await using server = await serve([pico, "serve"], project);
    server.child.signal("SIGKILL");
    await server.stdout;
    await expect(fetch(`${server.adminUrl}/health`)).rejects.toThrow();
  });

  test("the .env, bunfig.toml and tsconfig.json of the user's directory have no effect", async () => {
    const cwd = join(project, "configured");
    mkdirSync(cwd);
    writeFileSync(join(cwd, ".env"), "PICO_DATA_DIR=from-env-file\n");
    writeFileSync(join(cwd, "exit.js"), "process.exit(42);\n");
    writeFileSync(join(cwd, "bunfig.toml"), 'preload = ["./exit.js"]\n');
    const compilerOptions = { useDefineForClassFields: false, paths: { commander: ["./exit.js"] } };
    writeFileSync(join(cwd, "tsconfig.json"), JSON.stringify({ compilerOptions }));
    await using server = await serve([pico, "serve"], cwd);
    expect((await fetch(`${server.url}/s`, { method: "PUT" })).status).toBe(201);
    expect([existsSync(join(cwd, "data")), existsSync(join(cwd, "from-env-file"))]).toEqual([true, false]);
  });

  test("picomq/client has types, and works under Node and Bun", async () => {
    writeFileSync(join(project, "consumer.ts"), CONSUMER);
    const tsc = [...TSC, "consumer.ts", "--strict", "--target", "es2022", "--lib", "es2022,dom,esnext.disposable"];
    await Promise.all([
      machine.mustRun([...tsc, "--module", "nodenext"], project),
      machine.mustRun([...tsc, "--module", "preserve", "--customConditions", "bun", "--noEmit"], project),
    ]);
    await using server = await serve([pico, "serve"], project);
    expect(await machine.mustRun(["node", "consumer.js", server.url, "/node"], project)).toBe("hello true\n");
    expect(await machine.mustRun([process.execPath, "consumer.ts", server.url, "/bun"], project)).toBe("hello true\n");
  });

  // Checked by its effect, because a read-only mode would not stop a test that runs as root.
  test("nothing has been written to node_modules, so it may be read-only", () => {
    expect(modificationTimes()).toEqual(installedFiles);
  });

  test("without its optional dependencies, pico says how to get Bun", async () => {
    renameSync(join(project, "node_modules/@oven"), join(project, "removed"));
    expect(await machine.run([pico, "--version"], project)).toEqual({ exitCode: 1, output: expect.stringContaining("--include=optional") });
  });
});

test("npm start works in a clone, with no Bun on the PATH", async () => {
  await using server = await serve(["npm", "start", "--", "--data-dir", join(scratch, "data")], IS_LONG_RUN ? repository : CHECKOUT);
  expect((await fetch(`${server.adminUrl}/ready`)).status).toBe(200);
});

test("bun.lock names no download addresses, so it works with any registry", async () => {
  expect(await Bun.file(join(CHECKOUT, "bun.lock")).text()).not.toContain("://");
});
