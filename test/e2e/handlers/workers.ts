/** The runtimes that interpret programs, and their processes. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pythonWithSources } from "../python/environments.ts";
import type { HandlerEvent } from "./events.ts";

/** Returns the command of a worker with the client of this checkout. The URL and the queue's name are added to it. */
type Runtime = (checkout: string, scratch: string) => Promise<string[]>;

export const RUNTIMES: Record<string, Runtime> = {
  node: (checkout, scratch) => javaScriptCommand("node", checkout, scratch),
  bun: (checkout, scratch) => javaScriptCommand(process.execPath, checkout, scratch),
  threads: (checkout) => pythonCommand("threads", checkout),
  asyncio: (checkout) => pythonCommand("asyncio", checkout),
};

async function pythonCommand(mode: string, checkout: string): Promise<string[]> {
  const python = await pythonWithSources(`handlers-${mode}`, join(checkout, "clients/python/src"));
  return [...python, join(import.meta.dir, "interpreter.py"), mode];
}

async function javaScriptCommand(executable: string, checkout: string, scratch: string): Promise<string[]> {
  const outdir = mkdtempSync(join(scratch, "bundle-"));
  const bundle = async (entry: string) => {
    const { outputs } = await Bun.build({ entrypoints: [entry], target: "node", outdir, naming: "[name].mjs" });
    return outputs[0].path;
  };
  const interpreter = await bundle(join(import.meta.dir, "interpreter.ts"));
  return [executable, "--unhandled-rejections=throw", interpreter, await bundle(join(checkout, "src/client/index.ts"))];
}

export interface WorkerProcess {
  /** Sends SIGKILL, and resolves once all the worker's events have been read. */
  kill(): Promise<void>;
}

/** Resolves once the worker is ready. If its process ends by itself, that is an `exit` event. */
export async function startWorker([executable, ...words]: string[], onEvent: (event: HandlerEvent) => void): Promise<WorkerProcess> {
  const child = spawn(executable, words, { stdio: ["pipe", "pipe", "inherit"] });
  const ready = Promise.withResolvers<void>();
  const closed = once(child, "close").then(([code]) => {
    const text = `the worker exited with ${code}`;
    ready.reject(new Error(text));
    if (!child.killed) onEvent({ type: "exit", atMs: Date.now(), text });
  });
  createInterface({ input: child.stdout }).on("line", (line) => {
    const event = JSON.parse(line);
    if (event.type === "ready") ready.resolve();
    else onEvent(event);
  });
  await ready.promise;
  return {
    kill() {
      child.kill("SIGKILL");
      return closed;
    },
  };
}
