/** The platforms of a release, and the names of their files. */
import { join } from "node:path";
import { version } from "../../package.json";

export const ROOT = join(import.meta.dir, "../..");
export const RELEASE_DIRECTORY = join(ROOT, "dist/release");
export const CHECKSUMS_NAME = "SHA256SUMS";

/** `compile.sh --all` builds the same ones. */
export const PLATFORMS = [
  "linux-x64",
  "linux-arm64",
  "linux-x64-musl",
  "linux-arm64-musl",
  "darwin-x64",
  "darwin-arm64",
  "windows-x64",
] as const;

export type Platform = (typeof PLATFORMS)[number];

/** The one directory in the platform's archive. */
export function directoryName(platform: Platform): string {
  return `pico-${version}-${platform}`;
}

export function archiveName(platform: Platform): string {
  return `${directoryName(platform)}.${platform === "windows-x64" ? "zip" : "tar.gz"}`;
}

export function executableName(platform: Platform): string {
  return platform === "windows-x64" ? "pico.exe" : "pico";
}

/** Linux x64 gets the very file that the tests run. */
export function builtExecutable(platform: Platform): string {
  if (platform === "linux-x64") return join(ROOT, "dist/pico");
  return join(ROOT, "dist", `pico-${platform}${platform === "windows-x64" ? ".exe" : ""}`);
}
