import { mkdtemp, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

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

/** Mounts a tmpfs of `sizeKib`. If that is not possible, returns the reason as a string. */
export async function mountSmallDisk(sizeKib: number): Promise<SmallDisk | string> {
  if (process.platform !== "linux") return `no tmpfs on ${process.platform}`;
  if (process.getuid?.() !== 0) return "mounting a tmpfs needs root";
  const path = await mkdtemp(join(tmpdir(), "pico-disk-"));
  const stderr = await run("mount", "-t", "tmpfs", "-o", `size=${sizeKib}k`, "tmpfs", path);
  if (stderr !== "") {
    await rmdir(path);
    return `mount failed: ${stderr}`;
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
