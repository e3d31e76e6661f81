import { closeSync, openSync, rmSync, statSync, writeSync } from "node:fs";
import { mkdtemp, rm, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { allowSkip } from "./allow-skip.ts";

export type FileSystem = "tmpfs" | "ext4";

export interface SmallDisk {
  readonly path: string;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Runs a command. Returns an empty string on success, and its stderr otherwise. */
export async function run(...command: string[]): Promise<string> {
  const child = Bun.spawn(command, { stdout: "ignore", stderr: "pipe" });
  const stderr = await new Response(child.stderr).text();
  return (await child.exited) === 0 ? "" : stderr.trim() || "failed";
}

/** Mounts a file system of `sizeKib`. If that is not possible, returns the reason as a string, or throws if `CI` is set. */
export async function mountSmallDisk(sizeKib: number, fileSystem: FileSystem = "tmpfs"): Promise<SmallDisk | string> {
  if (process.platform !== "linux") return allowSkip(`no ${fileSystem} on ${process.platform}`);
  if (process.getuid?.() !== 0) return allowSkip(`mounting ${fileSystem} needs root`);
  const path = await mkdtemp(join(tmpdir(), "pico-disk-"));
  const stderr =
    fileSystem === "ext4" ? await mountExt4(sizeKib, path) : await run("mount", "-t", "tmpfs", "-o", `size=${sizeKib}k`, "tmpfs", path);
  if (stderr !== "") {
    await rmdir(path);
    return allowSkip(`mount failed: ${stderr}`);
  }
  return {
    path,
    [Symbol.asyncDispose]: async () => {
      const stderr = await run("umount", path);
      if (stderr !== "") throw new Error(`cannot unmount ${path}: ${stderr}`);
      await rmdir(path);
    },
  };
}

/** The loop device keeps the image alive until it is unmounted. */
async function mountExt4(sizeKib: number, path: string): Promise<string> {
  if (Bun.which("mkfs.ext4") === null) return "mkfs.ext4 is not installed";
  const image = `${path}.img`;
  // No blocks are kept for root, so that the tests get only what an ordinary user would.
  const stderr = (await run("mkfs.ext4", "-q", "-m", "0", image, `${sizeKib}k`)) || (await run("mount", "-o", "loop", image, path));
  await rm(image, { force: true });
  return stderr;
}

export async function requireSmallDisk(sizeKib: number, fileSystem?: FileSystem): Promise<SmallDisk> {
  const disk = await mountSmallDisk(sizeKib, fileSystem);
  if (typeof disk === "string") throw new Error(disk);
  return disk;
}

/** Uses up all free space on the disk, as another program would. `bytes` is how much that was, and `free` releases it. */
export function fillDisk(disk: SmallDisk): { readonly bytes: number; free(): void } {
  const path = join(disk.path, "filler");
  const file = openSync(path, "a");
  for (let size = 1024 * 1024; size >= 1; size = Math.floor(size / 16)) {
    try {
      for (;;) if (writeSync(file, Buffer.alloc(size)) < size) break;
    } catch {
      // This size does not fit, but a smaller one may.
    }
  }
  closeSync(file);
  return { bytes: statSync(path).size, free: () => rmSync(path) };
}
