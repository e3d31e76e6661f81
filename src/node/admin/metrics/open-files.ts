/** Counts the process's open file descriptors. */
import { readdir, stat } from "node:fs/promises";

const DESCRIPTORS = "/proc/self/fd";

/** Includes sockets. Returns null if the platform does not report the count. */
export async function countOpenFiles(): Promise<number | null> {
  try {
    // Newer kernels report the count as the directory's size. Listing the entries is slow with thousands of sockets.
    const { size } = await stat(DESCRIPTORS);
    return size > 0 ? size : (await readdir(DESCRIPTORS)).length;
  } catch {
    return null;
  }
}
