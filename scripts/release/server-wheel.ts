/**
 * Packs the wheel `picomq-server` of one platform. An installer puts the executable itself among the environment's scripts, so no wrapper
 * stands between a signal and the node. The manual goes into the directory `picomq_server`, which Python imports as an empty package.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../package.json";
import { manualFiles } from "../manual/files.mjs";
import { executableNotices, NOTICES_NAME } from "./notices.ts";
import { builtExecutable, executableName, type Platform, ROOT } from "./platforms.ts";
import { repositoryUrl } from "./repository-url.ts";
import { platformTag } from "./wheel-tags.ts";
import { type CompressionLevel, encodeZip, type ZipEntry } from "./zip.ts";

const STEM = `picomq_server-${version}`;
const INFO_DIRECTORY = `${STEM}.dist-info`;
const MANUAL_DIRECTORY = "picomq_server";
const PAGE = join(import.meta.dir, "pages/picomq-server.md");

/** It has no `License-Expression`, because that would have to name the licence of everything in the executable. */
export function serverMetadata(repository: string | undefined): string {
  const fields = [
    "Metadata-Version: 2.4",
    "Name: picomq-server",
    `Version: ${version}`,
    "Summary: The pico executable of PicoMQ, a durable stream server and job queue",
    `License: Apache-2.0, with third-party software under the licences in ${NOTICES_NAME}`,
    "License-File: LICENSE",
    `License-File: ${NOTICES_NAME}`,
    "Description-Content-Type: text/markdown",
  ];
  if (repository !== undefined) fields.push(`Project-URL: Repository, ${repository}`);
  return `${fields.join("\n")}\n\n${readFileSync(PAGE, "utf8")}`;
}

/** Returns the wheel's path. */
export async function writeServerWheel(
  platform: Platform,
  destination: string,
  { compressionLevel = 12 }: { compressionLevel?: CompressionLevel } = {},
): Promise<string> {
  const tag = `py3-none-${await platformTag(platform)}`;
  const wheel = join(destination, `${STEM}-${tag}.whl`);
  writeFileSync(wheel, encodeZip(wheelFiles(platform, tag), compressionLevel));
  return wheel;
}

function wheelFiles(platform: Platform, tag: string): ZipEntry[] {
  const files: ZipEntry[] = [
    { path: `${MANUAL_DIRECTORY}/README.md`, content: readFileSync(PAGE) },
    // The OpenAPI documents are left out, because the executable serves them.
    ...Array.from(manualFiles(ROOT), ([path, content]) => ({ path: `${MANUAL_DIRECTORY}/${path}`, content })),
    { path: `${STEM}.data/scripts/${executableName(platform)}`, content: readFileSync(builtExecutable(platform)), isExecutable: true },
    { path: `${INFO_DIRECTORY}/licenses/LICENSE`, content: readFileSync(join(ROOT, "LICENSE")) },
    { path: `${INFO_DIRECTORY}/licenses/${NOTICES_NAME}`, content: executableNotices() },
    { path: `${INFO_DIRECTORY}/METADATA`, content: serverMetadata(repositoryUrl()) },
    { path: `${INFO_DIRECTORY}/WHEEL`, content: `Wheel-Version: 1.0\nGenerator: picomq\nRoot-Is-Purelib: false\nTag: ${tag}\n` },
  ];
  return [...files, recordOf(files)];
}

/** The list of a wheel's files, which includes itself without a hash or a size. */
function recordOf(files: readonly ZipEntry[]): ZipEntry {
  const recordPath = `${INFO_DIRECTORY}/RECORD`;
  const rows = files.map(({ path, content }) => {
    const hash = Bun.CryptoHasher.hash("sha256", content, "base64url");
    return `${path},sha256=${hash},${Buffer.byteLength(content)}\n`;
  });
  return { path: recordPath, content: `${rows.join("")}${recordPath},,\n` };
}
