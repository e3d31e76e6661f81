/** The process of one throwaway node. It is started through `bin/throwaway-node.mjs`, which cleans up when its standard input ends. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const LAUNCHER = join("bin", "throwaway-node.mjs");
const LOG_CHARACTERS_MAX = 16_384;
const FREE_PORT = "127.0.0.1:0";

/** The user's settings for PicoMQ, and the runner's preloads, debugger and coverage. */
const IGNORED_VARIABLE = /^(PICO_|BUN_|NODE_OPTIONS$|NODE_V8_COVERAGE$)/i;

/** These are variables, so that a caller's flags override them. */
const DEFAULT_SETTINGS = {
  PICO_LISTEN: FREE_PORT,
  PICO_DS_LISTEN: FREE_PORT,
  PICO_ADMIN_LISTEN: FREE_PORT,
  PICO_KAFKA_LISTEN: FREE_PORT,
  PICO_SQS_LISTEN: FREE_PORT,
  PICO_LOG_FORMAT: "text",
};

/** `pico serve` prints a line such as `admin on http://127.0.0.1:9090` for each listener. */
const ANNOUNCEMENT = /^([a-z ]+) on (\S+).*\n/gm;
/** It is announced last, and no flag turns it off. */
const LAST_LISTENER = "sqs";

/** Addresses, by the words before "on" in their announcements. */
export type Addresses = ReadonlyMap<string, string>;

interface Handle {
  ref?(): unknown;
  unref?(): unknown;
}

export class NodeProcess {
  /** Resolves once the node is serving, or with null if it has ended before that. */
  readonly ready: Promise<Addresses | null>;
  /** Resolves once the node and its directory are gone: with true if that was requested, and with false after a failure. */
  readonly #ended: Promise<boolean>;
  readonly #child: ChildProcessWithoutNullStreams;
  #log = "";

  constructor(flags: readonly string[]) {
    const launcher = findLauncher();
    const inherited = Object.entries(process.env).filter(([name]) => !IGNORED_VARIABLE.test(name));
    this.#child = spawn(process.execPath, [launcher, process.cwd(), ...flags], {
      // In the user's directory, Bun would load their .env and bunfig.toml.
      cwd: dirname(launcher),
      env: { ...Object.fromEntries(inherited), ...DEFAULT_SETTINGS },
      // The launcher must survive a signal to the runner's whole process group.
      detached: true,
      windowsHide: true,
    });
    this.#ended = new Promise((resolve) => {
      this.#child.on("close", (code) => resolve(code === 0));
      this.#child.on("error", (error) => {
        this.#appendToLog(error.message);
        resolve(false);
      });
    });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => this.#appendToLog(text));
    this.ready = Promise.race([this.#readAddresses(), this.#ended.then(() => null)]);
  }

  /** The end of what the node has written to stderr. */
  get log(): string {
    return this.#log.trim();
  }

  /** Lets the runner exit although the node still runs. */
  unref(): void {
    for (const handle of this.#handles) handle.unref?.();
  }

  /** Resolves with false if the node had already failed. */
  stop(): Promise<boolean> {
    for (const handle of this.#handles) handle.ref?.();
    this.#child.stdin.destroy();
    return this.#ended;
  }

  get #handles(): Handle[] {
    const { stdin, stdout, stderr } = this.#child;
    return [this.#child, stdin, stdout, stderr] as Handle[];
  }

  #appendToLog(text: string): void {
    this.#log = (this.#log + text).slice(-LOG_CHARACTERS_MAX);
  }

  #readAddresses(): Promise<Addresses> {
    return new Promise((resolve) => {
      let output = "";
      this.#child.stdout.setEncoding("utf8").on("data", (text: string) => {
        output += text;
        const addresses = parseAddresses(output);
        if (addresses.has(LAST_LISTENER)) resolve(addresses);
      });
    });
  }
}

/** Returns the addresses that `pico serve` has announced in its output so far. */
export function parseAddresses(output: string): Addresses {
  return new Map([...output.matchAll(ANNOUNCEMENT)].map(([, name = "", address = ""]) => [name, address]));
}

/** Searches upwards, because the sources and the builds of this file lie at different depths in the package. */
function findLauncher(): string {
  const file = fileURLToPath(import.meta.url);
  for (let directory = dirname(file); directory !== dirname(directory); directory = dirname(directory)) {
    if (existsSync(join(directory, LAUNCHER))) return join(directory, LAUNCHER);
  }
  throw new Error(`cannot find ${LAUNCHER} above ${file}; load picomq/testing from the installed package, and do not bundle it`);
}
