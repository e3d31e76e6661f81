/**
 * A Python project on a machine without Node or Bun. Its virtual environment is never activated, and the only program on its PATH is a
 * text editor named `pico`.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../../scripts/release/platforms.ts";
import { ANY_PORTS, ChildServer } from "../../support/child-server.ts";
import { installPythonEnvironment, runPip } from "../../support/python-environment.ts";

export const INSTALLERS = ["pip", "uv"] as const;
export type Installer = (typeof INSTALLERS)[number];

const EDITOR = `#!/bin/sh
: >"$HOME/editor-has-run"
echo " GNU nano, version 7.2"
`;

const JOB_TEST = `
def test_a_job_runs(picomq):
    queue = picomq.client.queue("doubles")
    queue.create()
    ref = queue.send(21, output=True)
    queue.work(lambda job: job.json() * 2, until_empty=True)
    assert queue.job(ref).result() == 42
`;

/** Returns a Python that has pytest, urllib3, uv and wheel. */
export function installTools(): Promise<string> {
  return installPythonEnvironment(join(ROOT, ".cache/wheel-tools"), join(import.meta.dir, "requirements.txt"));
}

/** Installs from local files alone. Throws if the installer fails. */
export async function install(installer: Installer, python: string, words: readonly string[]): Promise<void> {
  const command = ["install", "--no-index", "--no-deps", ...words];
  if (installer === "pip") return runPip(python, command);
  const tools = await installTools();
  const uv = await Bun.$`${tools} -m uv --no-config --no-cache --offline pip ${command} --python ${python}`.quiet().nothrow();
  assert.equal(uv.exitCode, 0, `uv pip ${command.join(" ")} failed:\n${uv.stderr}`);
}

export class PythonProject {
  readonly python: string;
  readonly pico: string;
  readonly #directory: string;
  readonly #environment: Record<string, string>;

  private constructor(directory: string, importPaths: readonly string[]) {
    this.python = join(directory, ".venv/bin/python");
    this.pico = join(directory, ".venv/bin/pico");
    this.#directory = directory;
    this.#environment = { HOME: directory, PATH: join(directory, "programs"), PYTHONPATH: importPaths.join(":") };
  }

  /** The project imports pytest and urllib3 from the tools' environment, which is quicker than installing them. */
  static async create(directory: string, importPaths: readonly string[] = []): Promise<PythonProject> {
    const tools = await installTools();
    mkdirSync(join(directory, "programs"), { recursive: true });
    writeFileSync(join(directory, "programs/pico"), EDITOR, { mode: 0o755 });
    writeFileSync(join(directory, "test_job.py"), JOB_TEST);
    await Bun.$`${tools} -m venv --without-pip .venv`.cwd(directory);
    const toolPackages = await Bun.$`${tools} -c ${"import sysconfig; print(sysconfig.get_path('purelib'))"}`.text();
    return new PythonProject(directory, [...importPaths, toolPackages.trim()]);
  }

  /** Throws unless `pico serve` serves the dashboard, and stops cleanly at SIGTERM. */
  async checkServe(): Promise<void> {
    const command = [this.pico, "serve", ...ANY_PORTS, "--no-kafka"];
    const server = new ChildServer(command, { environment: this.#environment, workingDirectory: this.#directory });
    try {
      const { adminUrl } = await server.addresses();
      assert.match(await (await fetch(adminUrl)).text(), /PicoMQ/);
    } finally {
      await server.stop();
    }
    assert.deepEqual(await server.exited, { exitCode: 0, signal: null });
  }

  /** Throws unless a test runs a job with the fixture, which must leave the editor alone. */
  async checkFixture(): Promise<void> {
    const command = Bun.$`${this.python} -m pytest -p picomq_client.testing.plugin test_job.py`;
    const { exitCode, stdout, stderr } = await command.cwd(this.#directory).env(this.#environment).quiet().nothrow();
    assert.equal(exitCode, 0, `pytest failed:\n${stdout}${stderr}`);
    assert.ok(!existsSync(join(this.#directory, "editor-has-run")), "the fixture has started the text editor");
  }
}
