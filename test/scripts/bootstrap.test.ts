import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const bootstrap = join(import.meta.dir, "../../scripts/bootstrap.mjs");
const runtime = Bun.which("node") ?? process.execPath;

/** Starts a program through the bootstrap; Bun and the packages are already installed, so nothing is downloaded. */
async function withProgram(
  source: string,
  args: readonly string[],
  use: (child: Bun.Subprocess<"ignore", "pipe", "inherit">) => Promise<void>,
): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "pico-bootstrap-"));
  const file = join(directory, "program.ts");
  writeFileSync(file, source);
  const child = Bun.spawn([runtime, bootstrap, file, ...args], { stdio: ["ignore", "pipe", "inherit"] });
  try {
    await use(child);
  } finally {
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  }
}

test("arguments, stdout and the exit code pass through", async () => {
  const source = "console.log(JSON.stringify(process.argv.slice(2)), process.versions.bun !== undefined); process.exit(7);";
  await withProgram(source, ["serve", "--storage", "-2@mem://a b"], async (child) => {
    expect(await child.stdout.text()).toBe('["serve","--storage","-2@mem://a b"] true\n');
    expect(await child.exited).toBe(7);
  });
});

test.each(["SIGTERM", "SIGINT", "SIGHUP"] as const)("%s reaches the program, which chooses its exit code", async (signal) => {
  const source = `
    process.on("${signal}", () => { console.log("stopping"); process.exit(3); });
    setInterval(() => {}, 1000);
    console.log("up");
  `;
  await withProgram(source, [], async (child) => {
    const reader = child.stdout.getReader();
    const first = await reader.read();
    expect(new TextDecoder().decode(first.value)).toBe("up\n");
    child.kill(signal);
    expect(await child.exited).toBe(3);
    const rest = await reader.read();
    expect(new TextDecoder().decode(rest.value)).toBe("stopping\n");
  });
});

test("a program killed by a signal exits with 128 plus the signal number, as in a shell", async () => {
  await withProgram('process.kill(process.pid, "SIGKILL"); setInterval(() => {}, 1000);', [], async (child) => {
    expect(await child.exited).toBe(137);
  });
});
