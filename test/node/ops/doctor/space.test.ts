import { expect, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import { checkSpace } from "../../../../src/node/ops/doctor/space.ts";

test.each([
  ["a large disk that is 97 % full", "ok", 500_000, 15_000, 80],
  ["an empty volume of 64 MiB", "warn", 64, 64, 0],
  ["a volume with only its reserve left", "fail", 300, 5, 48],
  ["a volume without space for a reserve", "fail", 300, 15, 0],
] as const)("%s gets %s", async (_, level, total, free, reserve) => {
  const measure = async () => ({ totalBytes: total * MIB, freeBytes: free * MIB, reserveBytes: reserve * MIB });
  const finding = await checkSpace("objects space", { contents: new Set(["objects"] as const), measure }, "--data-dir");
  expect(finding.level).toBe(level);
  expect(finding.detail.includes("pico admin space")).toBe(level !== "ok");
});
