/** Runs commands in process, as a user who has a home directory of their own. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Environment } from "../../../src/cli/framework/flag-values.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess, type FakeProcessOptions } from "../fake-process.ts";

export class User implements Disposable {
  readonly home = mkdtempSync(join(tmpdir(), "pico-user-"));
  readonly configPath = join(this.home, "pico", "config.toml");
  readonly credentialsPath = join(this.home, "pico", "credentials.toml");

  constructor(private readonly environment: Environment = {}) {}

  /** `line` is split at spaces. */
  async run(line: string, options: FakeProcessOptions = {}) {
    const environment = { PICO_CONFIG: this.configPath, ...this.environment, ...options.environment };
    const self = new FakeProcess({ ...options, environment });
    const exitCode = await runProgram(line.split(" "), self);
    return { exitCode, output: self.outputText, errors: self.errorText };
  }

  /** Returns stdout without its last line feed. Throws if the command fails. */
  async ok(line: string, options: FakeProcessOptions = {}): Promise<string> {
    const { exitCode, output, errors } = await this.run(line, options);
    if (exitCode !== 0) throw new Error(`pico ${line} exited with ${exitCode}: ${errors}`);
    return output.replace(/\n$/, "");
  }

  /** Writes a file beside the config file, and returns its path. */
  write(name: string, content: string | Uint8Array): string {
    mkdirSync(join(this.home, "pico"), { recursive: true });
    writeFileSync(join(this.home, "pico", name), content);
    return join(this.home, "pico", name);
  }

  [Symbol.dispose](): void {
    rmSync(this.home, { recursive: true, force: true });
  }
}
