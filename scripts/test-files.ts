/** Finds test files, and assigns each to a tier by its suffix or its folder. */
import { readdirSync } from "node:fs";
import { dirname, join, posix } from "node:path";

export const ROOT = dirname(import.meta.dir);

export type Tier = "first" | "second" | "long";

/** No test in these folders is in the first tier, so they need no suffix for the second. */
const SECOND_TIER_FOLDERS = ["test/e2e", "test/simulation"];

export function tierOf(file: string): Tier {
  if (file.endsWith(".long.test.ts")) return "long";
  return file.endsWith(".ci.test.ts") || SECOND_TIER_FOLDERS.some((folder) => isWithin(file, folder)) ? "second" : "first";
}

export function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(`${directory}/`);
}

/** Returns the test files in a directory and below it, sorted. Both it and they are relative to the project's root. */
export function findTestFiles(directory: string): string[] {
  const names = readdirSync(join(ROOT, directory), { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => posix.join(directory, name))
    .sort();
}
