/**
 * Packs the wheel `picomq-server` of one platform, with zip. It has no Python code. An installer puts the executable itself among the
 * environment's scripts, so no wrapper stands between a signal and the node.
 */
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { version } from "../../package.json";
import { executableNotices, NOTICES_NAME } from "./notices.ts";
import { builtExecutable, executableName, type Platform, ROOT } from "./platforms.ts";
import { platformTag } from "./wheel-tags.ts";

const STEM = `picomq_server-${version}`;
const INFO_DIRECTORY = `${STEM}.dist-info`;

/** It has no `License-Expression`, because that would have to name the licence of everything in the executable. */
const METADATA = `Metadata-Version: 2.4
Name: picomq-server
Version: ${version}
Summary: The pico executable of PicoMQ, a durable stream server and job queue
License: Apache-2.0, with third-party software under the licences in ${NOTICES_NAME}
License-File: LICENSE
License-File: ${NOTICES_NAME}
Description-Content-Type: text/markdown

This package puts \`pico\` among the scripts of a Python environment. \`pico serve\` starts a node, and the pytest fixture of
\`picomq-client\` finds it there. On Alpine, it needs \`apk add libstdc++ libgcc\`.
`;

interface WheelFile {
  readonly path: string;
  readonly content: Buffer | string;
  readonly isExecutable?: boolean;
}

/** Returns the wheel's path. `destination` is absolute. `compressionLevel` is that of zip, from 0 to 9. */
export async function writeServerWheel(platform: Platform, destination: string, { compressionLevel = 6 } = {}): Promise<string> {
  const tag = `py3-none-${await platformTag(platform)}`;
  const wheel = join(destination, `${STEM}-${tag}.whl`);
  const staging = mkdtempSync(join(tmpdir(), "pico-wheel-"));
  try {
    const paths = stageFiles(wheelFiles(platform, tag), staging);
    await Bun.$`zip --quiet -X -${compressionLevel} ${wheel} ${paths}`.cwd(staging);
    return wheel;
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

function wheelFiles(platform: Platform, tag: string): WheelFile[] {
  const files: WheelFile[] = [
    { path: `${STEM}.data/scripts/${executableName(platform)}`, content: readFileSync(builtExecutable(platform)), isExecutable: true },
    { path: `${INFO_DIRECTORY}/licenses/LICENSE`, content: readFileSync(join(ROOT, "LICENSE")) },
    { path: `${INFO_DIRECTORY}/licenses/${NOTICES_NAME}`, content: executableNotices() },
    { path: `${INFO_DIRECTORY}/METADATA`, content: METADATA },
    { path: `${INFO_DIRECTORY}/WHEEL`, content: `Wheel-Version: 1.0\nGenerator: picomq\nRoot-Is-Purelib: false\nTag: ${tag}\n` },
  ];
  return [...files, recordOf(files)];
}

/** The list of a wheel's files, which includes itself without a hash or a size. */
function recordOf(files: readonly WheelFile[]): WheelFile {
  const recordPath = `${INFO_DIRECTORY}/RECORD`;
  const rows = files.map(({ path, content }) => {
    const hash = Bun.CryptoHasher.hash("sha256", content, "base64url");
    return `${path},sha256=${hash},${Buffer.byteLength(content)}\n`;
  });
  return { path: recordPath, content: `${rows.join("")}${recordPath},,\n` };
}

/** Returns the files' paths within the directory. */
function stageFiles(files: readonly WheelFile[], directory: string): string[] {
  for (const { path, content, isExecutable } of files) {
    const staged = join(directory, path);
    mkdirSync(dirname(staged), { recursive: true });
    writeFileSync(staged, content);
    // The mode would otherwise depend on the umask.
    chmodSync(staged, isExecutable ? 0o755 : 0o644);
  }
  return files.map(({ path }) => path);
}
