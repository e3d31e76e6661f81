/** Virtual environments with pinned Python packages, for the third-party programs that tests run. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const INSTALL_MS_MAX = 480_000;
const BASE_PYTHON = process.env.PICO_TEST_PYTHON ?? "python3";

/** Creates the environment, and creates it again when the requirements change. Returns its interpreter. Throws if a command fails. */
export async function installPythonEnvironment(home: string, requirementsPath: string): Promise<string> {
  const python = join(home, "bin/python");
  const requirements = readFileSync(requirementsPath, "utf8");
  const markerPath = join(home, "installed.txt");
  if (existsSync(python) && existsSync(markerPath) && readFileSync(markerPath, "utf8") === requirements) return python;
  rmSync(home, { recursive: true, force: true });
  await run([BASE_PYTHON, "-m", "venv", "--without-pip", home]);
  await runPip(python, ["install", "--no-compile", "--requirement", requirementsPath]);
  writeFileSync(markerPath, requirements);
  return python;
}

/** Uses the system's pip if that can serve another interpreter, because installing a pip takes longer than most packages do. */
export async function runPip(python: string, words: readonly string[]): Promise<void> {
  const pipWords = ["--quiet", "--disable-pip-version-check", ...words];
  const systemPip = ["python3", "-m", "pip", "--python", python];
  const help = await run(["python3", "-m", "pip", "--help"]).catch(() => "");
  if (help.includes("--python <")) return void (await run([...systemPip, ...pipWords]));
  await run([python, "-m", "ensurepip"]);
  await run([python, "-m", "pip", ...pipWords]);
}

async function run(words: readonly string[]): Promise<string> {
  const child = Bun.spawn([...words], { env: process.env, stdio: ["ignore", "pipe", "pipe"], timeout: INSTALL_MS_MAX });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (exitCode !== 0) throw new Error(`${words.join(" ")} exited with ${exitCode}:\n${errors}`);
  return output;
}
