/**
 * A process's resident memory depends on how its executable has entered the page cache. Linux caches a file in pieces of up to 2 MiB, as
 * large as the writes or reads that brought them in, and maps a whole piece when one of its pages is used. So the same node can differ by
 * 30 MiB, depending on whether its file was last built, copied or packed. A copy that is not cached starts as after a reboot.
 */
import { copyFileSync, mkdtempSync } from "node:fs";
import { basename, join } from "node:path";

/** Returns the path of the copy, which is below `directory`. */
export async function makeUncachedCopy(executable: string, directory: string): Promise<string> {
  const copy = join(mkdtempSync(join(directory, "executable-")), basename(executable));
  copyFileSync(executable, copy);
  await Bun.$`dd of=${copy} oflag=nocache conv=notrunc,fdatasync count=0 status=none`;
  return copy;
}
