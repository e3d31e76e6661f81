/** A fresh clone, and the npm package installed from its tarball and from git. These tests need the npm registry. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import manifest from "../../../package.json";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
import { expectManual } from "../../support/installed-manual.ts";
import { inLongRun } from "../../support/long-run.ts";
import {
  CHECKOUT,
  commitSnapshot,
  createMachine,
  createProject,
  DEPENDENCY_AGE_SECONDS_MIN,
  installInto,
  type Machine,
  QUICK_TSC,
  snapshotCheckout,
  TSC,
} from "./install.ts";
import { shareTarballs } from "./shared-tarballs.ts";

setDefaultTimeout(600_000);

/** Half of what `npm start` installed in 0.7.0. */
const CLONE_INSTALL_MIB_MAX = 294;

const MANUAL_ENTRIES = ["CHANGELOG.md", "SECURITY.md", "deploy", "docs", "examples"];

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

// @ts-expect-error: a position is no boolean. This compiles only if the package has real types.
export const misuse = () => stream.read({ from: true });
`;

let scratch: string;
let machine: Machine;
let repository: string;
let gitUrl: string;

beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), "pico-package-"));
  machine = createMachine(scratch);
  repository = join(scratch, "repository");
  await snapshotCheckout(machine, repository);
  gitUrl = await commitSnapshot(machine, repository);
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

async function expectStaticFiles(server: Server): Promise<void> {
  const thirdParty = ["/docs/swagger-ui-bundle.js", "/docs/LICENSE", "/uplot/uPlot.iife.min.js", "/oauth4webapi/index.js", "/kafka/NOTICE"];
  for (const path of ["/", "/docs", "/openapi.json", ...thirdParty]) {
    const response = await fetch(server.adminUrl + path);
    expect([path, response.status, (await response.text()).length > 100]).toEqual([path, 200, true]);
  }
}

describe("a fresh clone, with no Bun on the PATH", () => {
  test("npm start serves, and installs no development tools", async () => {
    await using server = await serve(["npm", "start", "--", "--data-dir", join(scratch, "data")], repository);
    expect((await fetch(`${server.adminUrl}/ready`)).status).toBe(200);
    await expectStaticFiles(server);

    const usage = await Bun.$`du --summarize --total --block-size=1M node_modules .cache`.cwd(repository).text();
    expect(Number(/(\d+)\s+total/.exec(usage)?.[1])).toBeLessThanOrEqual(CLONE_INSTALL_MIB_MAX);
    const has = (name: string): boolean => existsSync(join(repository, "node_modules", name));
    expect(["@biomejs", "@oven", "playwright-core"].filter(has)).toEqual([]);
    // Packing compiles the client with it.
    expect(has("typescript")).toBe(true);
  });

  test("npm pack takes the manual along", async () => {
    const packed = join(scratch, "packed");
    mkdirSync(packed);
    await machine.mustRun(["npm", "pack", "--pack-destination", packed], repository);
    await Bun.$`tar --extract --gzip --file picomq-${manifest.version}.tgz`.cwd(packed);
    expectManual(join(packed, "package/dist/manual"));
  });

  test("its pico command finds the Bun that was installed", async () => {
    await machine.mustRun(["node", "scripts/bootstrap.mjs", "--server-only"], repository);
    expect(await machine.mustRun(["node", "bin/pico.mjs", "--version"], repository)).toStartWith(`pico ${manifest.version} `);
  });
});

// For an install from git, npm first installs every development dependency and compiles the client. That package runs the sources.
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
      await installInto(machine, project, [gitUrl]);
    } else {
      createProject(project);
      await machine.mustRun(["npm", "--prefix", repository, "run", "packages", "--", "vendor"], project);
      shareTarballs(join(project, "vendor"));
      await installInto(machine, project, [`./vendor/picomq-${manifest.version}.tgz`]);
    }
    installedFiles = modificationTimes();
  });

  test("the package has no tests, benchmarks or development scripts", () => {
    const entries = readdirSync(join(project, "node_modules/picomq")).filter((name) => name !== "node_modules");
    const server = source === "git" ? ["public", "src"] : ["THIRD-PARTY-NOTICES.txt", "server", ...MANUAL_ENTRIES];
    expect(entries.sort()).toEqual(["LICENSE", "README.md", "bin", "dist", "package.json", ...server].sort());
    const page = source === "git" ? "README.md" : "scripts/release/pages/picomq.md";
    expect(readFileSync(join(project, "node_modules/picomq/README.md"), "utf8")).toBe(readFileSync(join(CHECKOUT, page), "utf8"));
    const builds = source === "git" ? ["client", "commonjs", "manual"] : ["client", "commonjs"];
    expect(readdirSync(join(project, "node_modules/picomq/dist")).sort()).toEqual(builds);
  });

  test("the package has the manual, and its type declarations have their doc comments", () => {
    const home = join(project, "node_modules/picomq");
    expectManual(source === "git" ? join(home, "dist/manual") : home);
    expect(readFileSync(join(home, "dist/commonjs/client/queue/queue.d.ts"), "utf8")).toMatch(/\*\/\s+send\(/);
  });

  test.each(["picomq/client", "picomq/testing"])("%s has every export of its sources, in both module formats", async (name) => {
    const expected = Object.keys(await import(join(CHECKOUT, name.replace("picomq", "src"), "index.ts"))).sort();
    const program = `
      import { createRequire } from "node:module";
      const builds = [await import("${name}"), createRequire(import.meta.url)("${name}")];
      console.log(JSON.stringify(builds.map((build) => Object.keys(build).sort())));`;
    writeFileSync(join(project, "exports.js"), program);
    for (const runtime of ["node", process.execPath]) {
      expect(JSON.parse(await machine.mustRun([runtime, "exports.js"], project))).toEqual([expected, expected]);
    }
  });

  if (source === "tarball") testBundle(() => project);

  test("npx pico serve serves the dashboard and explorer, stops at Ctrl-C, and keeps its data in the user's directory", async () => {
    const cwd = join(project, "subdirectory");
    mkdirSync(cwd);
    await using first = await serve([...NPX_PICO, "serve"], cwd);
    await expectStaticFiles(first);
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
    const words = ["consumer.ts", "--strict", "--target", "es2022", "--lib", "es2022,dom,esnext.disposable"];
    await Promise.all([
      machine.mustRun([...TSC, ...words, "--module", "nodenext"], project),
      machine.mustRun([...QUICK_TSC, ...words, "--module", "preserve", "--customConditions", "bun", "--noEmit"], project),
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

/** The tests that apply only to the tarball, whose server is bundled. */
function testBundle(project: () => string): void {
  const inPackage = (path: string): string => join(project(), "node_modules/picomq", path);

  test("it has no scripts and no dependency but Bun, and packing it has installed no development tools", async () => {
    const packed = await Bun.file(inPackage("package.json")).json();
    expect(Object.keys(packed).filter((field) => /scripts|dependencies/i.test(field))).toEqual(["optionalDependencies"]);
    expect(Object.keys(packed.exports)).toEqual(Object.keys(manifest.exports));
    const installed = readdirSync(join(project(), "node_modules")).filter((name) => !name.startsWith("."));
    expect(installed.sort()).toEqual(["@oven", "picomq"]);
    expect(existsSync(join(repository, "node_modules/@biomejs"))).toBe(false);
  });

  test("its OpenAPI documents are those that its node serves, but for the addresses", async () => {
    await using server = await serve([join(project(), "node_modules/.bin/pico"), "serve"], project());
    const parse = (text: string): unknown => JSON.parse(text.replaceAll(/127\.0\.0\.1:\d+/g, "ADDRESS"));
    for (const [file, path] of Object.entries({ "pico.json": "/openapi/pico.json", "admin.json": "/openapi.json" })) {
      const served = await (await fetch(server.adminUrl + path)).text();
      expect(parse(readFileSync(inPackage(`docs/openapi/${file}`), "utf8"))).toEqual(parse(served));
    }
  });

  test("the bundle passes the smoke test", async () => {
    const smokeTest = [process.execPath, join(CHECKOUT, "test/e2e/smoke/run.ts"), inPackage("server/cli/main.js")];
    const output = await machine.mustRun([...smokeTest, "--launcher", process.execPath, "--no-install"], project());
    expect(output).toContain("ok     SIGTERM stops a node");
  });

  test("the source maps name files by their paths in the repository, and the notices name every package among them", () => {
    const maps = filesUnder(inPackage("server")).filter((file) => file.endsWith(".js.map"));
    const sources = maps.flatMap((file) => {
      const map: { sources: string[] } = JSON.parse(readFileSync(inPackage(`server/${file}`), "utf8"));
      return map.sources.map((source) => join("server", file, "..", source));
    });
    expect(sources).toContain("src/cli/main.ts");
    expect(sources.filter((source) => !existsSync(join(repository, source)))).toEqual([]);

    const notices = readFileSync(inPackage("THIRD-PARTY-NOTICES.txt"), "utf8");
    const bundled = new Set(sources.flatMap((source) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(source)?.[1] ?? []));
    expect(bundled).toContain("sonic-boom");
    const expected = [...bundled, ...Object.keys(manifest.dependencies), "Apache Kafka"];
    expect(expected.filter((name) => !notices.includes(`=\n${name} `))).toEqual([]);
  });
}

// Bun does not run `prepare`, so this package has no compiled client, and Bun runs the sources of both the client and the server.
test("installed from git with Bun, the server and the client work", async () => {
  const project = join(scratch, "project of Bun");
  createProject(project);
  const flags = [`--cache-dir=${join(scratch, "cache")}`, `--minimum-release-age=${DEPENDENCY_AGE_SECONDS_MIN}`];
  await machine.mustRun([process.execPath, "add", ...flags, gitUrl], project);
  await using server = await serve([join(project, "node_modules/.bin/pico"), "serve"], project);
  await expectStaticFiles(server);
  // It is the whole repository, so it has the pages as they are there.
  expect(existsSync(join(project, "node_modules/picomq/docs/README.md"))).toBe(true);
  writeFileSync(join(project, "consumer.ts"), CONSUMER);
  expect(await machine.mustRun([process.execPath, "consumer.ts", server.url, "/bun"], project)).toBe("hello true\n");
});

test("bun.lock names no download addresses, so it works with any registry", async () => {
  expect(await Bun.file(join(CHECKOUT, "bun.lock")).text()).not.toContain("://");
});
