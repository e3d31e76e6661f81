#!/usr/bin/env node
/** The `pico` command of the npm package: runs the server with the Bun executable that npm installed next to it. */
import { runBun } from "./bun-process.mjs";
import { findPicoOrExit } from "./find-pico.mjs";

const SHELL_POLL_MS = 200;

/**
 * npx and `npm run` start this file through a shell, and forward SIGTERM only to that shell. Some shells die without
 * passing it on, which would leave the server running, so the death of that shell is treated as SIGTERM.
 */
function stopWithNpmShell() {
  // A script with `&` may intend the command to outlive its shell.
  if (!/^['"]?pico['"]?( [^&]*)?$/.test(process.env.npm_lifecycle_script ?? "")) return;
  const shell = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid !== shell) process.kill(process.pid, "SIGTERM");
  }, SHELL_POLL_MS);
  // A second signal would cut a graceful stop short.
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => clearInterval(timer));
}

const { bun, bunArguments } = findPicoOrExit();
stopWithNpmShell();
runBun(bun, [...bunArguments, ...process.argv.slice(2)], { ...process.env, NODE_ENV: "production" });
