/** Records the directory entries that `node:fs` creates and the directories that it syncs, to show what a power failure would lose. */
import { spyOn } from "bun:test";
import fs from "node:fs/promises";
import { dirname } from "node:path";

export interface WatchedEntries extends Disposable {
  /** Directories with an entry that was created after their last sync. */
  readonly unsynced: ReadonlySet<string>;
  /** Synced directories, in order. */
  readonly synced: readonly string[];
}

/** `beforeLink` runs before each link, to simulate a concurrent process. */
export function watchEntries(beforeLink: () => Promise<void> = async () => {}): WatchedEntries {
  const unsynced = new Set<string>();
  const synced: string[] = [];
  const { mkdir, link, open } = fs;
  const spies = [
    spyOn(fs, "mkdir").mockImplementation((async (path: string, options?: { readonly recursive?: boolean }) => {
      const firstMade = await mkdir(path, options);
      const top = options?.recursive === true ? firstMade : path;
      for (let made = path; top !== undefined && made.length >= top.length; made = dirname(made)) unsynced.add(dirname(made));
      return firstMade;
    }) as typeof mkdir),
    spyOn(fs, "link").mockImplementation(async (from, to) => {
      await beforeLink();
      await link(from, to);
      unsynced.add(dirname(String(to)));
    }),
    spyOn(fs, "open").mockImplementation(async (...parameters) => {
      const handle = await open(...parameters);
      const sync = handle.sync.bind(handle);
      handle.sync = async () => {
        await sync();
        synced.push(String(parameters[0]));
        unsynced.delete(String(parameters[0]));
      };
      return handle;
    }),
  ];
  return {
    unsynced,
    synced,
    [Symbol.dispose]() {
      for (const spy of spies) spy.mockRestore();
    },
  };
}
