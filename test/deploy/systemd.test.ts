import { expect, test } from "bun:test";
import { join } from "node:path";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { isMissing, readShipped, run } from "./deploy-files.ts";
import { settingsOf, stopSecondsMax, variablesFrom } from "./launch.ts";

const UNIT_PATH = "deploy/systemd/pico.service";
const unit = readShipped(UNIT_PATH);
const isSkipped = isMissing("systemd-analyze");

function valuesOf(key: string): string[] {
  return unit.split("\n").flatMap((line) => (line.startsWith(`${key}=`) ? [line.slice(key.length + 1)] : []));
}

const [executable = "", ...words] = valuesOf("ExecStart").flatMap((line) => line.split(" "));

test("the unit requires tokens, writes to its state directory and leaves time for a graceful stop", async () => {
  const settings = await settingsOf(words, variablesFrom(valuesOf("Environment")));
  expect(settings.auth?.isRequired).toBe(true);
  expect(settings.dataDirectory).toBe(`/var/lib/${valuesOf("StateDirectory")}`);
  expect(Number(valuesOf("TimeoutStopSec"))).toBeGreaterThan(stopSecondsMax(settings));
});

test("the template is restarted and confined like the unit", () => {
  expect(readShipped("deploy/systemd/pico@.service")).toEndWith(unit.slice(unit.indexOf("Restart=")));
});

test.skipIf(isSkipped).each(["pico.service", "pico@.service"])(
  "systemd-analyze finds no fault in %s",
  async (name) => {
    await using folder = await makeTemporaryFolder();
    // It requires the executable to exist.
    const copy = join(folder.path, name);
    await Bun.write(copy, readShipped(`deploy/systemd/${name}`).replace(executable, process.execPath));
    const { exitCode, output } = await run(["systemd-analyze", "verify", "--man=no", copy]);
    // An unknown key is only a warning, and warnings about the machine's own units do not matter.
    expect({ exitCode, warnings: output.split("\n").filter((line) => /pico(@\w*)?\.service/.test(line)) }).toEqual({
      exitCode: 0,
      warnings: [],
    });
  },
  60_000,
);

test.skipIf(isSkipped)(
  "systemd-analyze rates the unit's exposure at 2 of 10 or less",
  async () => {
    expect(await run(["systemd-analyze", "security", "--offline=yes", "--threshold=20", UNIT_PATH])).toMatchObject({ exitCode: 0 });
  },
  60_000,
);
