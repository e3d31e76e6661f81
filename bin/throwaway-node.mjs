/**
 * Runs `pico serve` in a new temporary directory, for `picomq/testing`.
 *
 *   throwaway-node.mjs WORKING_DIRECTORY [FLAG...]
 *
 * The end of standard input kills the node. The system closes that pipe however the test runner ends, so this also covers `kill -9`.
 * The directory is removed after the node has exited, when nothing can write to it any more.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findPicoOrExit } from "./find-pico.mjs";

const [workingDirectory, ...flags] = process.argv.slice(2);
const { bun, bunArguments } = findPicoOrExit();
let isStopping = false;

function stop() {
  isStopping = true;
  // The data is thrown away, so a graceful stop would only take longer.
  node.kill("SIGKILL");
}

function exit(failure) {
  rmSync(dataDirectory, { recursive: true, force: true, maxRetries: 5 });
  if (failure !== null) process.stderr.write(`${failure}\n`);
  process.exit(failure === null ? 0 : 1);
}

// Registered first, so that a signal cannot end this process and leave the directory behind.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, stop);

const dataDirectory = mkdtempSync(join(tmpdir(), "pico-testing-"));
const node = spawn(bun, [...bunArguments, "serve", ...flags], {
  cwd: workingDirectory,
  env: { ...process.env, NODE_ENV: "production", PICO_DATA_DIR: dataDirectory },
  stdio: ["ignore", "inherit", "inherit"],
  windowsHide: true,
});
node.on("error", (error) => exit(`cannot run ${bun}: ${error.message}`));
node.on("exit", (code, signal) => exit(isStopping ? null : `the node exited with ${signal ?? `code ${code}`}`));
process.stdin.on("end", stop).on("error", stop).resume();
