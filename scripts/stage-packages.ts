/** Copies the third-party static files, each under its URL path. As a program, it copies them to `.cache/packages`, for `compile.sh` to embed. */
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { PACKAGE_FILES, STAGED_DIRECTORY, VENDORED_FILES } from "../src/io/storage/file/embedded-assets.ts";

const root = join(import.meta.dir, "..");

export function copyThirdPartyFiles(target: string): void {
  for (const { source, path } of PACKAGE_FILES) cpSync(join(root, "node_modules", source), join(target, path));
  for (const { source, path } of VENDORED_FILES) cpSync(join(root, source), join(target, path));
}

if (import.meta.main) {
  const target = join(root, ".cache", STAGED_DIRECTORY);
  rmSync(target, { recursive: true, force: true });
  copyThirdPartyFiles(target);
}
