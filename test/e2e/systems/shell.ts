/** Runs Bash scripts in some namespaces, with only the variables that the test has set. */
import { messageOf } from "../../../src/lib/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { runCommand, tryCommand } from "./run-command.ts";

const POLL_MS = 250;
const WAIT_MS_MAX = 300_000;

export type Variables = Readonly<Record<string, string>>;

export interface ShellOptions {
  /** The words that enter the namespaces. A command follows them. */
  readonly enter: readonly string[];
  readonly directory: string;
  readonly variables: Variables;
  /** Returns what helps to explain a failure, such as the logs of servers. */
  readonly describeState: () => Promise<string>;
}

export class Shell {
  constructor(readonly options: ShellOptions) {}

  /** Returns a shell with other options. The variables are added to those of this one. */
  with(changes: Partial<ShellOptions>): Shell {
    return new Shell({ ...this.options, ...changes, variables: { ...this.options.variables, ...changes.variables } });
  }

  /** Returns a shell that finds programs in these directories first. */
  withPrograms(...directories: readonly string[]): Shell {
    return this.with({ variables: { PATH: [...directories, this.options.variables.PATH].join(":") } });
  }

  wordsOf(script: string): string[] {
    const { enter, directory, variables } = this.options;
    const assignments = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
    return [...enter, "env", "--ignore-environment", `--chdir=${directory}`, ...assignments, "bash", "-euo", "pipefail", "-c", script];
  }

  /** Returns what the script printed to stdout. Throws if any of its commands fails. */
  async run(script: string): Promise<string> {
    try {
      return await runCommand(this.wordsOf(script));
    } catch (error) {
      throw new Error(`${messageOf(error)}\n${await this.options.describeState()}`);
    }
  }

  /** Repeats the script until it succeeds, and returns its output. Throws its last failure if that takes minutes. */
  async waitUntil(script: string): Promise<string> {
    let output = "";
    let errors = "";
    const succeeds = async (): Promise<boolean> => {
      const { exitCode, stdout, stderr } = await tryCommand(this.wordsOf(script));
      output = stdout;
      errors = stderr;
      return exitCode === 0;
    };
    await eventually(() => `this succeeds: ${script}\n${output}${errors}`, succeeds, WAIT_MS_MAX, POLL_MS);
    return output.trim();
  }

  async waitUntilNodeIsReady(adminPort = 9090): Promise<void> {
    await this.waitUntil(`curl --fail --silent --show-error --max-time 10 http://127.0.0.1:${adminPort}/ready`);
  }
}
