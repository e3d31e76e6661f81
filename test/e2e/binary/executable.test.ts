/**
 * Tests the compiled executable as a user runs it; run `./compile.sh` first. It starts without Bun or Node on the PATH, in
 * unrelated directories, and with the sources hidden: an executable that read a source file would work only on the build machine.
 */
import { expect, test } from "bun:test";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Value } from "@sinclair/typebox/value";
import { version } from "../../../package.json";
import { METRICS } from "../../../src/node/admin/metrics/definitions.ts";
import { ActivityResponse } from "../../../src/node/admin/schemas/activity.ts";
import { run as runInRoot } from "../../deploy/deploy-files.ts";
import { imageInstruction } from "../../deploy/launch.ts";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
import { parsePrometheusText } from "../../support/prometheus-text.ts";

const root = join(import.meta.dir, "../../..");
const executable = join(root, "dist/pico");

/** A command prefix that hides the source directories under empty mounts. */
const WITHOUT_SOURCES = [
  "/usr/bin/unshare",
  "--map-root-user",
  "--mount",
  "/bin/sh",
  "-c",
  'for directory in src public node_modules .cache; do mount -t tmpfs none "$0/$directory" || exit 1; done; exec "$@"',
  root,
];
const isHidden = Bun.spawnSync([...WITHOUT_SOURCES, "/bin/true"]).exitCode === 0;
if (!isHidden) console.log("the executable can see the sources: this system does not allow hiding them with unshare");

/** Creates a directory that is removed when the test ends. */
function temporaryDirectory(): { readonly path: string; [Symbol.dispose](): void } {
  const path = mkdtempSync(join(tmpdir(), "pico-executable-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

const PROGRAM = [...(isHidden ? WITHOUT_SOURCES : []), executable];

async function run(args: readonly string[], workingDirectory: string, environment: Record<string, string> = {}) {
  const child = Bun.spawn([...PROGRAM, ...args], { cwd: workingDirectory, env: environment, stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { output, errors, exitCode };
}

/** Starts a node and waits until it has printed its addresses. */
async function serve(args: readonly string[]) {
  const server = new ChildServer([...PROGRAM, "serve", ...ANY_PORTS, ...args], { environment: {} });
  const { picoUrl, durableStreamsUrl, adminUrl } = await server.addresses();
  return {
    pico: picoUrl,
    durableStreams: durableStreamsUrl,
    admin: adminUrl,
    async stop(signal: "SIGTERM" | "SIGINT" | "SIGKILL") {
      const exitCode = await server.stop(signal);
      await server.closed;
      return { exitCode, output: server.output, errors: server.errors };
    },
  };
}

test("the executable exists, and the sources are hidden from it if CI is set", () => {
  expect({ path: executable, exists: existsSync(executable), remedy: "./compile.sh" }).toMatchObject({ exists: true });
  if (process.env.CI !== undefined) expect(isHidden).toBe(true);
});

test("--version prints the version and commit", async () => {
  const { output, errors, exitCode } = await run(["--version"], "/");
  expect({ errors, exitCode }).toEqual({ errors: "", exitCode: 0 });
  expect(output).toMatch(new RegExp(`^pico ${version.replaceAll(".", "\\.")} \\((unknown|[0-9a-f]{12}(-dirty)?)\\)\\n$`));
});

test("configuration files in the working directory are ignored", async () => {
  using directory = temporaryDirectory();
  writeFileSync(join(directory.path, ".env"), "PICO_NODE_ID=nonsense\n");
  writeFileSync(join(directory.path, "bunfig.toml"), 'preload = ["./missing.ts"]\n');
  writeFileSync(join(directory.path, "package.json"), "not JSON");
  writeFileSync(join(directory.path, "tsconfig.json"), "not JSON");
  const { errors, exitCode } = await run(["serve", "--backlog", "0"], directory.path);
  expect({ errors, exitCode }).toEqual({ errors: 'pico: --backlog "0" is not an integer from 1 to 65535\n', exitCode: 2 });
  expect(readdirSync(directory.path)).toHaveLength(4);
});

test("a node exits with 0 on a stop signal, and keeps its records across a restart and a kill -9", async () => {
  using directory = temporaryDirectory();
  const args = ["--data-dir", join(directory.path, "data")];
  const headers = { "content-type": "text/plain" };

  const first = await serve(args);
  expect((await fetch(`${first.pico}/smoke`, { method: "PUT", headers })).status).toBe(201);
  expect((await fetch(`${first.pico}/smoke`, { method: "POST", headers, body: "one" })).ok).toBe(true);
  expect((await fetch(`${first.admin}/ready`)).status).toBe(200);
  const ended = await first.stop("SIGTERM");
  expect(ended.exitCode).toBe(0);
  expect(ended.output.trimEnd().split("\n").at(-1)).toBe("shutting down");

  const second = await serve(args);
  expect((await fetch(`${second.pico}/smoke`, { method: "POST", headers, body: "two" })).ok).toBe(true);
  await second.stop("SIGKILL");

  const third = await serve(args);
  expect((await fetch(`${third.pico}/smoke`, { method: "HEAD" })).headers.get("pico-next-seq")).toBe("2");
  expect(await (await fetch(`${third.durableStreams}/smoke?offset=-1`)).text()).toBe("onetwo");
  expect((await third.stop("SIGINT")).exitCode).toBe(0);
  expect(readdirSync(join(directory.path, "data")).sort()).toEqual(expect.arrayContaining(["meta.db", "wal"]));
});

test("a node serves the metrics and the activity report that the sources define", async () => {
  using directory = temporaryDirectory();
  const node = await serve(["--data-dir", join(directory.path, "data")]);
  const stream = `${node.pico}/watched`;
  expect((await fetch(stream, { method: "PUT", headers: { "content-type": "text/plain" } })).status).toBe(201);
  expect((await fetch(stream, { method: "POST", headers: { "content-type": "text/plain" }, body: "one" })).ok).toBe(true);
  const metrics = parsePrometheusText(await (await fetch(`${node.admin}/metrics`)).text());
  expect([...metrics.keys()]).toEqual(METRICS.map(({ name }) => name));
  expect(metrics.get("pico_appended_records_total")?.series[0]?.value).toBe(1);
  const activity: unknown = await (await fetch(`${node.admin}/admin/activity`)).json();
  expect([...Value.Errors(ActivityResponse, activity)].slice(0, 3)).toEqual([]);
  expect((await node.stop("SIGTERM")).exitCode).toBe(0);
});

test("the executable contains the CSV and Parquet libraries, which it loads on demand", async () => {
  using directory = temporaryDirectory();
  const node = await serve(["--data-dir", join(directory.path, "data")]);
  writeFileSync(join(directory.path, "rows.csv"), "id;name\n1;Ada\n");
  const results = [];
  for (const line of ["create /a", "create /b", "import /a rows.csv", "export /a", "import /b a", "read /b --raw"]) {
    results.push(await run(line.split(" "), directory.path, { PICO_ENDPOINT: node.pico }));
  }
  expect((await node.stop("SIGTERM")).exitCode).toBe(0);
  expect(results.filter(({ exitCode }) => exitCode !== 0)).toEqual([]);
  expect(results.at(-1)?.output).toBe('{"id":"1","name":"Ada"}\n');
});

test("a stack trace names the source files", async () => {
  using directory = temporaryDirectory();
  writeFileSync(join(directory.path, "trace.js"), "process.on = () => { console.log(new Error().stack); process.exit(0); };");
  const { output } = await run(["--version"], directory.path, { BUN_OPTIONS: "--preload=./trace.js" });
  expect(output).toMatch(/src\/cli\/main\.ts:\d+:\d+/);
});

test("the image's health check runs in the executable, and passes only while a node is ready", async () => {
  using directory = temporaryDirectory();
  const node = await serve(["--data-dir", join(directory.path, "data")]);
  const words: string[] = JSON.parse(imageInstruction("HEALTHCHECK").split(" CMD ")[1] ?? "");
  const command = words
    .with(-1, new URL(node.admin).port)
    .map((word) => word.replace("/usr/local/bin/pico", executable).replace("/usr/local/lib/pico", "./deploy/docker"));
  expect(await runInRoot(command)).toEqual({ exitCode: 0, output: expect.stringContaining("/ready: 200") });
  expect((await node.stop("SIGTERM")).exitCode).toBe(0);
  expect(await runInRoot(command)).toMatchObject({ exitCode: 1 });
});

test("a second process on the same data directory exits with 1 and a one-line error", async () => {
  using directory = temporaryDirectory();
  const args = ["--data-dir", join(directory.path, "data")];
  const node = await serve(args);
  const { errors, exitCode } = await run(["serve", "--log-level", "silent", ...ANY_PORTS, ...args], "/");
  expect(exitCode).toBe(1);
  expect(errors).toMatch(/^pico: .+\n$/);
  expect(errors).toContain(directory.path);
  expect((await node.stop("SIGTERM")).exitCode).toBe(0);
});

test("the admin listener serves every file in public/ from the executable", async () => {
  using directory = temporaryDirectory();
  const shipped = join(import.meta.dir, "../../../public");
  const node = await serve(["--data-dir", join(directory.path, "data")]);
  for (const entry of readdirSync(shipped, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const path = join(entry.parentPath, entry.name);
    const response = await fetch(`${node.admin}${path.slice(shipped.length)}`);
    expect({ path, status: response.status }).toEqual({ path, status: 200 });
    expect(Buffer.from(await response.arrayBuffer()).equals(readFileSync(path))).toBe(true);
  }
  for (const name of ["swagger-ui-bundle.js", "swagger-ui.css", "swagger-ui-bundle.js.LICENSE.txt", "LICENSE", "NOTICE"]) {
    const response = await fetch(`${node.admin}/docs/${name}`);
    const original = readFileSync(join(import.meta.dir, "../../../node_modules/swagger-ui-dist", name));
    expect({ name, same: Buffer.from(await response.arrayBuffer()).equals(original) }).toEqual({ name, same: true });
  }
  const page = await fetch(`${node.admin}/`);
  expect(page.headers.get("content-type")).toBe("text/html; charset=utf-8");
  expect(await page.text()).toBe(readFileSync(join(shipped, "index.html"), "utf8"));
  expect((await node.stop("SIGTERM")).exitCode).toBe(0);
});
