/** Finds the files of a release, and checks that they are complete and unchanged. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../../package.json";
import { CHECKSUMS_NAME, checksumsOf } from "../checksums.ts";
import { archiveName, PLATFORMS, type Platform, platformsIn } from "../platforms.ts";
import { PublishError } from "./commands.ts";

export const NPM_NAMES = ["picomq-client", "picomq"];
/** A tenth below PyPI's limit of 100 MiB for a file, so that growth is noticed while there is still room for an urgent release. */
export const WHEEL_BYTES_MAX = 90 * 1024 * 1024;

/** A tag also has the version of glibc, musl or macOS, which follows from the build. */
const WHEEL_TAGS: Readonly<Record<Platform, string>> = {
  "linux-x64": "manylinux_*_x86_64",
  "linux-arm64": "manylinux_*_aarch64",
  "linux-x64-musl": "musllinux_*_x86_64",
  "linux-arm64-musl": "musllinux_*_aarch64",
  "darwin-x64": "macosx_*_x86_64",
  "darwin-arm64": "macosx_*_arm64",
  "windows-x64": "win_amd64",
};

export interface NpmPackage {
  readonly name: string;
  readonly tarball: string;
}

/** The files are given by their paths. */
export interface ReleaseFiles {
  readonly all: readonly string[];
  readonly npmPackages: readonly NpmPackage[];
  readonly wheels: readonly string[];
}

export function readReleaseFiles(directory: string): ReleaseFiles {
  const checksums = join(directory, CHECKSUMS_NAME);
  if (!existsSync(checksums)) throw new PublishError(`${checksums} does not exist; run \`npm run release\` first`);
  const present = platformsIn(directory);
  const absent = PLATFORMS.filter((platform) => !present.includes(platform));
  if (absent.length > 0) {
    throw new PublishError(`the release has no archive of ${version} for ${absent.join(", ")}; run \`npm run release\` without --platform`);
  }
  const names = readdirSync(directory);
  const find = (pattern: string): string => {
    const name = names.find((candidate) => new Bun.Glob(pattern).match(candidate));
    if (name === undefined) throw new PublishError(`the release lacks ${pattern}; run \`npm run release\` again`);
    return join(directory, name);
  };
  const archives = PLATFORMS.map((platform) => find(archiveName(platform)));
  const npmPackages = NPM_NAMES.map((name) => ({ name, tarball: find(`${name}-${version}.tgz`) }));
  const serverWheels = PLATFORMS.map((platform) => find(`picomq_server-${version}-py3-none-${WHEEL_TAGS[platform]}.whl`));
  const wheels = [find(`picomq_client-${version}-py3-none-any.whl`), ...serverWheels];
  const [sizeProblem] = wheels.flatMap((wheel) => findSizeProblem(wheel) ?? []);
  if (sizeProblem !== undefined) throw new PublishError(sizeProblem);
  if (checksumsOf(directory) !== readFileSync(checksums, "utf8")) {
    throw new PublishError(`the files in ${directory} differ from those in ${CHECKSUMS_NAME}; run \`npm run release\` again`);
  }
  return { all: [checksums, ...archives, ...npmPackages.map(({ tarball }) => tarball), ...wheels], npmPackages, wheels };
}

/** Returns null if the wheel is small enough. */
export function findSizeProblem(wheel: string): string | null {
  const { size } = statSync(wheel);
  if (size <= WHEEL_BYTES_MAX) return null;
  const remedy = "make it smaller, or raise WHEEL_BYTES_MAX";
  return `${wheel} has ${size} bytes, but more than ${WHEEL_BYTES_MAX} is too close to PyPI's limit of 100 MiB; ${remedy}`;
}
