/** Tests which commands a command line loads. Each case needs a new process, because a loaded module stays loaded. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const ROOT = join(import.meta.dir, "../..");
const TIMEOUT_MS = 180_000;

const table = await Bun.file(join(ROOT, "src/cli/commands.ts")).text();
/** Relative to `src/cli`. */
const COMMAND_MODULES = [...table.matchAll(/import\("\.\/(.+?)"\)/g)].map(([, path = ""]) => path);

async function commandModulesAfter(words: readonly string[]): Promise<string[]> {
  const code = `
    const { runProgram } = await import("./src/cli/program.ts");
    const { FakeProcess } = await import("./test/cli/fake-process.ts");
    await runProgram(${JSON.stringify(words)}, new FakeProcess({}));
    console.log(Object.keys(require.cache).join("\\n"));`;
  const child = Bun.spawn([process.execPath, "--eval", code], { cwd: ROOT, stdio: ["ignore", "pipe", "inherit"] });
  const loaded = (await child.stdout.text()).split("\n");
  expect(await child.exited).toBe(0);
  return COMMAND_MODULES.filter((path) => loaded.includes(join(ROOT, "src/cli", path)));
}

test.each<[string[], string[]]>([
  [[], []],
  [["--help"], []],
  [["--version"], []],
  [["help"], []],
  [["qeueu"], []],
  [["--profile", "queue", "--help"], []],
  [["help", "ls"], ["streams/ls.ts"]],
  [["group", "--help"], ["group/group.ts"]],
  [["completion", "bash"], COMMAND_MODULES],
])(
  "the command line %j loads only the commands that it needs",
  async (words, modules) => {
    expect(await commandModulesAfter(words)).toEqual(modules);
  },
  TIMEOUT_MS,
);
