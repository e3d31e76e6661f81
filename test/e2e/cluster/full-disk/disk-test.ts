import { test } from "bun:test";
import { type FileSystem, mountSmallDisk } from "../../../support/small-disk.ts";

const TEST_MS = 300_000;
const PROBE_KIB = 4096;

/** Returns a `test` that is skipped, with the reason in its name, if the file system cannot be mounted. */
export async function diskTest(fileSystem: FileSystem): Promise<(name: string, run: () => Promise<void>) => void> {
  const probe = await mountSmallDisk(PROBE_KIB, fileSystem);
  if (typeof probe === "string") return (name, run) => test.skip(`${name} (skipped: ${probe})`, run);
  await probe[Symbol.asyncDispose]();
  return (name, run) => test(name, run, TEST_MS);
}
