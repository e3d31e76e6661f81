/** Asks an executable whether it runs from ordered bytecode. Bun falls back to the source text without a word. */

/** `command` is the executable, after its launcher if it needs one. */
export async function hasOrderedBytecode(command: readonly string[]): Promise<boolean> {
  const child = Bun.spawn([...command, "--version"], {
    // The path is relative, because Bun splits its options at spaces.
    cwd: import.meta.dir,
    env: { ...process.env, BUN_OPTIONS: "--preload ./print-bytecode-use.ts" },
    stdio: ["ignore", "pipe", "inherit"],
  });
  return /^ordered functions: [1-9]/m.test(await child.stdout.text());
}
