/** Runs the programs that set up and inspect a system under test. */

const OUTPUT_CHARACTERS_MAX = 6000;

export interface CommandOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string | undefined>>;
}

export interface CommandResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export async function tryCommand(words: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const child = Bun.spawn([...words], { env: process.env, ...options, stdio: ["ignore", "pipe", "pipe"] });
  const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, stdout, stderr };
}

/** Returns what the command printed to stdout, without the surrounding white space. Throws if it fails. */
export async function runCommand(words: readonly string[], options: CommandOptions = {}): Promise<string> {
  const { exitCode, stdout, stderr } = await tryCommand(words, options);
  if (exitCode === 0) return stdout.trim();
  throw new Error(`${words.join(" ")}\nexited with ${exitCode}:\n${(stdout + stderr).slice(-OUTPUT_CHARACTERS_MAX)}`);
}
