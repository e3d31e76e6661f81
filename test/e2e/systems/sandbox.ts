/**
 * Namespaces in which a test follows the docs as root. They have their own network with only loopback, so the docs' ports are free, and
 * their own mounts, processes and `/run`. The kernel's settings are read-only there, except those of that network.
 *
 * The first process waits for its input to close. So everything in the sandbox ends with the test's process, however that ends.
 */
import { closeSync, existsSync, openSync, readdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { ROOT } from "../../../scripts/test-files.ts";
import { makeReachableDirectory } from "../../../scripts/unprivileged.ts";
import { Shell, type Variables } from "./shell.ts";

const CONTROL_GROUPS = "/sys/fs/cgroup";
const LOG_CHARACTERS_MAX = 3000;
const SET_UP = `
  ip link set lo up
  mount -t tmpfs -o mode=0755 tmpfs /run
  for settings in /proc/sys/kernel /proc/sys/vm /proc/sys/fs; do mount --bind -o ro "$settings" "$settings"; done
  echo ready
  read -r`;

/** A program that runs in the background. */
export interface Daemon {
  /** Its id in the sandbox. */
  readonly processId: number;
  /** Sends the signal, and returns the exit code once the program has exited. */
  stop(signal: "TERM" | "QUIT" | "KILL"): Promise<number>;
  readLog(): string;
}

export class Sandbox {
  /** Runs scripts in the sandbox, in `directory`, with `dist/pico` in the `PATH`. */
  readonly shell: Shell;
  /** The name of a control group that the test may create in any hierarchy. It is removed with the sandbox. */
  readonly controlGroup: string;
  #daemonCount = 0;

  private constructor(
    /** A temporary directory that every user can enter. */
    readonly directory: string,
    private readonly holder: Bun.Subprocess<"pipe", "pipe", "inherit">,
  ) {
    this.controlGroup = basename(directory);
    const enter = ["nsenter", `--target=${holder.pid}`, "--net", "--mount", `--pid=/proc/${holder.pid}/ns/pid_for_children`];
    const variables: Variables = {
      PATH: `${join(ROOT, "dist")}:${process.env.PATH}:/usr/sbin:/sbin`,
      HOME: directory,
      LANG: "C.UTF-8",
      AWS_EC2_METADATA_DISABLED: "true",
    };
    this.shell = new Shell({ enter, directory, variables, describeState: async () => this.#describeLogs() });
  }

  static async create(): Promise<Sandbox> {
    const unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    const holder = Bun.spawn([...unshare, "bash", "-ec", SET_UP], { stdio: ["pipe", "pipe", "inherit"] });
    const { done } = await holder.stdout.getReader().read();
    if (done) throw new Error(`cannot create namespaces: unshare exited with ${await holder.exited}`);
    return new Sandbox(makeReachableDirectory("pico-sandbox-"), holder);
  }

  /** Starts `command` in the background. Its output is part of the error if a script fails later. */
  async start(name: string, command: string, shell: Shell = this.shell): Promise<Daemon> {
    this.#daemonCount += 1;
    const logPath = join(this.directory, `${this.#daemonCount}-${name}.log`);
    const log = openSync(logPath, "a");
    const child = Bun.spawn(shell.wordsOf(`echo $$\nexec ${command}`), { stdio: ["ignore", log, log] });
    closeSync(log);
    const processId = Number(await this.shell.waitUntil(`head --lines 1 ${logPath} | grep --line-regexp '[0-9][0-9]*'`));
    return {
      processId,
      readLog: () => readFileSync(logPath, "utf8"),
      stop: async (signal) => {
        await this.shell.run(`kill -${signal} ${processId}`);
        return child.exited;
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.holder.stdin.end();
    await this.holder.exited;
    // Version 2 of control groups has one hierarchy, and version 1 has one in each subdirectory.
    for (const hierarchy of ["", ...readdirSync(CONTROL_GROUPS)]) removeControlGroup(join(CONTROL_GROUPS, hierarchy, this.controlGroup));
    rmSync(this.directory, { recursive: true, force: true });
  }

  #describeLogs(): string {
    const names = readdirSync(this.directory).filter((name) => name.endsWith(".log"));
    return names.map((name) => `${name}:\n${readFileSync(join(this.directory, name), "utf8").slice(-LOG_CHARACTERS_MAX)}`).join("\n");
  }
}

function removeControlGroup(path: string): void {
  if (!existsSync(path)) return;
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    if (entry.isDirectory()) removeControlGroup(join(path, entry.name));
  }
  rmdirSync(path);
}
