/** Makes a file undeletable, even by root, by mounting over it. */
import { allowSkip } from "../../../support/allow-skip.ts";
import { run } from "../../../support/small-disk.ts";

export interface PinnedFile {
  release(): Promise<void>;
}

/** Returns the reason as a string if mounting is not possible on this machine, or throws if `CI` is set. */
export async function pinFile(path: string): Promise<PinnedFile | string> {
  if (process.platform !== "linux") return allowSkip(`no bind mounts on ${process.platform}`);
  if (process.getuid?.() !== 0) return allowSkip("a bind mount needs root");
  const mountError = await run("mount", "--bind", path, path);
  if (mountError !== "") return allowSkip(`mount failed: ${mountError}`);
  let isPinned = true;
  return {
    release: async () => {
      if (!isPinned) return;
      isPinned = false;
      const failure = await run("umount", path);
      if (failure !== "") throw new Error(`cannot unmount ${path}: ${failure}`);
    },
  };
}
