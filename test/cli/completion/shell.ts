/** Runs the completion script in a real shell. */
import { expect } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import {
  ADMIN_COMMANDS,
  COMMANDS,
  CONFIG_COMMANDS,
  GROUP_COMMANDS,
  OUTBOX_COMMANDS,
  QUEUE_COMMANDS,
  TOKENS_COMMANDS,
  TOPIC_COMMANDS,
} from "../command-names.ts";
import { FakeProcess } from "../fake-process.ts";

/** Partial command lines and their expected completions. */
export const COMPLETIONS: readonly (readonly [string, readonly string[]])[] = [
  ["pico ", [...COMMANDS, "help"]],
  ["pico ta", ["tail"]],
  ["pico --protocol ", ["pico", "ds"]],
  ["pico --endpoint http://h tail --fol", ["--follow"]],
  ["pico tail --protocol d", ["ds"]],
  ["pico completion ", ["bash", "zsh", "fish"]],
  ["pico help tr", ["trim"]],
  ["pico read --from ", []],
  ["pico ls --endp", ["--endpoint"]],
  ["pico read --delimiter n", ["newline", "nul", "none"]],
  ["pico append --key", ["--key", "--key-field"]],
  ["pico export /s --format ", ["parquet", "jsonl"]],
  ["pico import /s --key", ["--key-column"]],
  ["pico topic ", [...TOPIC_COMMANDS, "help"]],
  ["pico group ", [...GROUP_COMMANDS, "help"]],
  ["pico queue ", [...QUEUE_COMMANDS, "help"]],
  ["pico queue create jobs --start ", ["oldest", "now"]],
  ["pico topic set --ret", ["--retention", "--retention-bytes"]],
  ["pico topic set /s --files ", ["parquet", "jsonl", "iceberg", "off"]],
  ["pico create --seg", ["--segments"]],
  ["pico outbox ", [...OUTBOX_COMMANDS, "help"]],
  ["pico outbox status --ad", ["--admin-endpoint"]],
  ["pico config ", [...CONFIG_COMMANDS, "help"]],
  ["pico auth log", ["login", "logout"]],
  ["pico ls --tls", ["--tls-ca"]],
  ["pico admin ", [...ADMIN_COMMANDS, "help"]],
  ["pico admin tokens ", [...TOKENS_COMMANDS, "help"]],
  ["pico admin tokens issue x --exp", ["--expires-in"]],
  ["pico admin --json st", ["stream"]],
  ["pico admin nodes --admin", ["--admin-endpoint"]],
];

/** Runs the script from `prepare` in `shell`, with the completion script in a temporary directory. Returns its output lines. */
export async function inShell(shell: string, prepare: (completion: string) => string): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), "pico-completion-"));
  try {
    const completion = join(directory, "completion");
    const self = new FakeProcess();
    await runProgram(["completion", shell], self);
    writeFileSync(completion, self.outputText);
    const child = Bun.spawn([shell, "-c", prepare(completion)], {
      env: { PATH: process.env.PATH ?? "", HOME: directory, TERM: "dumb" },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()]);
    expect(errors).toBe("");
    return output.split("\n").slice(0, -1);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
