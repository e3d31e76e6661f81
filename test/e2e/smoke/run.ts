/**
 * Takes any `pico` executable once through its main features. It needs no shell, so it also runs on Windows.
 *
 *   node scripts/bootstrap.mjs test/e2e/smoke/run.ts EXECUTABLE [--launcher PROGRAM [ARGUMENT...]]
 *
 * A launcher, such as `qemu-aarch64-static` or `wine`, is put before the executable in every command. With Bun as the launcher,
 * the executable may be `server/cli/main.js` of the npm tarball.
 */
import { match, strictEqual } from "node:assert";
import { copyFileSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { version } from "../../../package.json";
import { formatFileUrl } from "../../../src/io/storage/file/paths.ts";
import { closeSuite } from "../../support/test-report.ts";
import { ANY_PORTS, Program, type RunningNode } from "./program.ts";
import * as workload from "./workload.ts";

const STEP_MS_MAX = 300_000;

let passed = 0;

/** Each step builds on the earlier ones, so the first failure ends the run. */
async function step<T>(name: string, action: () => Promise<T>): Promise<T> {
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => timeout.reject(new Error(`no result after ${STEP_MS_MAX / 1000} s`)), STEP_MS_MAX);
  try {
    const result = await Promise.race([action(), timeout.promise]);
    console.log(`ok     ${name}`);
    passed++;
    return result;
  } catch (error) {
    console.log(`FAILED ${name}`);
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

async function runSteps(pico: Program, directory: string, isWindows: boolean): Promise<void> {
  const data = join(directory, "first node");
  const backup = join(directory, "my backups");
  // Under Wine, the root of the host is drive Z:.
  const backupUrl = formatFileUrl(isWindows && process.platform !== "win32" ? `Z:${backup}` : backup);
  const restored = join(directory, "restored node");
  const doctor = () => pico.succeed(["doctor", "--data-dir", data, ...ANY_PORTS]);
  const checkStored = async (node: RunningNode, dataDirectory: string) => {
    await workload.checkText(node, "one, two");
    await workload.checkOrders(node);
    await workload.checkTable(node, dataDirectory);
  };

  await step(`the version is ${version}`, async () => strictEqual((await pico.succeed(["--version"])).split(" ")[1], version));
  const first = await step("a node starts", () => pico.serve(["--data-dir", data]));
  await step("it serves the dashboard", () => workload.checkDashboard(first));
  await step("a record goes in and out over HTTP", async () => {
    await workload.appendText(first, "one");
    await workload.checkText(first, "one");
    match(await pico.succeed(["read", "/notes", "--endpoint", first.url]), /^0\tone$/m);
  });
  await step("a Kafka batch with lz4 goes in and out, and a damaged one is rejected", async () => {
    await workload.produceOrders(first);
    await workload.checkOrders(first);
  });
  await step("a job runs", async () => workload.runJob(first, await workload.sendJob(first, 3), 3));
  await step("a table has the records, at valid URLs", async () => {
    await workload.makeTable(first);
    await workload.checkTable(first, data);
  });
  await step("a second node is refused the same directory", async () => {
    const { exitCode, errors } = await pico.run(["serve", "--data-dir", data, ...ANY_PORTS]);
    strictEqual(exitCode, 1, errors);
    match(errors, /^pico: .*process \d+.*first node/m);
  });
  await step("pico doctor sees the running node", async () => match(await doctor(), /a node runs on .*first node/));

  const waitingJob = await step("pico doctor sees that the node was killed", async () => {
    const ref = await workload.sendJob(first, 4);
    await workload.appendText(first, ", two");
    await first.stop("SIGKILL");
    match(await doctor(), /did not shut down cleanly/);
    return ref;
  });
  const second = await step("a restart recovers everything", async () => {
    const node = await pico.serve(["--data-dir", data]);
    await checkStored(node, data);
    return node;
  });
  await step("the running node is backed up", () => pico.succeed(["backup", "--data-dir", data, "--to", backup, "--keep", "2"]));
  const third = await step("a restore has everything, and runs the waiting job", async () => {
    await second.stop("SIGKILL");
    await pico.succeed(["restore", "--from", backupUrl, "--data-dir", restored]);
    const node = await pico.serve(["--data-dir", restored]);
    await checkStored(node, restored);
    await workload.runJob(node, waitingJob, 4);
    return node;
  });
  // Windows has no SIGTERM.
  if (!isWindows) await step("SIGTERM stops a node with exit code 0", async () => strictEqual(await third.stop("SIGTERM"), 0));
}

const [executable, flag, ...launcher] = process.argv.slice(2);
if (executable === undefined || (flag !== undefined && (flag !== "--launcher" || launcher.length === 0))) {
  console.error("usage: node scripts/bootstrap.mjs test/e2e/smoke/run.ts EXECUTABLE [--launcher PROGRAM [ARGUMENT...]]");
  process.exit(2);
}
if (!existsSync(executable)) {
  console.error(`${executable} does not exist; unpack a release's archive, or build dist/pico with ./compile.sh`);
  process.exit(2);
}

const directory = mkdtempSync(join(tmpdir(), "pico smoke-"));
// The executable finds its workers and files by its own path, so that path has a space too. A bundle must stay with its other files.
const isBundle = executable.endsWith(".js");
const program = isBundle ? resolve(executable) : join(directory, basename(executable));
const pico = new Program([...launcher, program], directory);
let failed = 0;
try {
  if (!isBundle) copyFileSync(executable, program);
  await runSteps(pico, directory, executable.endsWith(".exe"));
} catch (error) {
  console.log(error);
  failed = 1;
}
const nodeLogs = await pico.finish();
if (failed > 0) console.log(`The nodes logged:\n${nodeLogs}`);
try {
  rmSync(directory, { recursive: true, force: true, maxRetries: 10, retryDelay: 500 });
} catch (error) {
  // Windows may keep the files of a killed process open, which says nothing about the executable.
  console.log(`${directory} is left behind: ${error}`);
}
process.exit(closeSuite(passed, failed));
