/** Reads a part of a file into the caller's memory, with two trips to another thread. A `FileHandle` takes a third one to close. */
import { closeSync, open, read } from "node:fs";
import { promisify } from "node:util";

const openDescriptor = promisify(open);
const readDescriptor = promisify(read);

/** Returns the part of `into` that was filled, which is all of it unless the file ends earlier. */
export async function readFileInto(path: string, start: number, into: Uint8Array): Promise<Uint8Array> {
  const descriptor = await openDescriptor(path, "r");
  try {
    let filled = 0;
    while (filled < into.length) {
      const { bytesRead } = await readDescriptor(descriptor, into, filled, into.length - filled, start + filled);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return into.subarray(0, filled);
  } finally {
    // Nothing was written, so this does not wait for the disk.
    closeSync(descriptor);
  }
}
