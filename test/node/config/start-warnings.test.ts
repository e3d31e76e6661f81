import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { MIB } from "../../../src/lib/units.ts";
import { startWarnings } from "../../../src/node/config/start-warnings.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { noted } from "../../support/noted-log.ts";

const warningsOf = (environment: Environment) => startWarnings(readServeSettings(new FlagValues(new Map(), environment), "/home/me", {}));

test("each unknown parameter of a bucket gets one warning, without its value", () => {
  const warnings = warningsOf({ PICO_STORAGE: "s3://logs?ssl=hidden&linger=2", PICO_FILES: "s3://lake?hidden/7" });
  expect(warnings).toEqual([
    expect.stringContaining("the parameter ssl of s3://logs"),
    expect.stringContaining("a parameter of s3://lake"),
  ]);
  expect(warnings.join()).not.toContain("hidden");
});

test("--accept-missing gets a reminder to remove it", () => {
  expect(warningsOf({})).toEqual([]);
  expect(warningsOf({ PICO_ACCEPT_MISSING: "true" })).toEqual([expect.stringContaining("remove it and PICO_ACCEPT_MISSING")]);
});

test("a node logs the memory limit that it has found, and names the flag if that is the machine's", async () => {
  const { log, lines } = noted();
  await using _node = await MemoryNode.start({ memoryLimit: { bytes: 4096 * MIB, source: "machine" } }, log);
  const fields = { limit: "4.0 GiB", source: "the memory of this machine", hint: expect.stringMatching(/ECS.*gVisor.*--memory-limit/) };
  expect(lines).toContainEqual({ text: "info: memory limit", fields });
});
