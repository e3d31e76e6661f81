/** Runs readers that follow a table's snapshots in another process: PyIceberg's incremental scan, or Spark's streaming read. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { TestFileStore } from "../../../services/export/table-stage.ts";
import { pythonOf } from "./readers.ts";

export interface Follower {
  /** Of the table. */
  readonly location: string;
  /** A directory for Spark, which also tells the followers apart. */
  readonly checkpoint: string;
  /** Whether Spark's query runs between polls. */
  readonly keepsRunning: boolean;
  /** Whether Spark has the options that skip `overwrite` and `delete` snapshots. PyIceberg always skips them. */
  readonly skipsChanges: boolean;
  /** Whether Spark first reads the current snapshot whole, and follows from that one. PyIceberg always does. */
  readonly startsWithScan: boolean;
}

/** Has only the columns that the reader knows. */
export type FollowedRow = { readonly seq: number } & Readonly<Record<string, number | null>>;
export type Poll = { readonly rows: readonly FollowedRow[] } | { readonly error: string };

/**
 * Returns a function that makes the store's directory equal to the store. A running query may look at any time, so files appear whole, and
 * only after those that they name.
 */
export function mirrorOf(store: TestFileStore): () => Promise<void> {
  const root = store.description.slice("file://".length);
  const rankOf = (key: string): number => (key.endsWith("version-hint.text") ? 2 : Number(key.endsWith(".metadata.json")));
  let copied = new Set<string>();
  return async () => {
    const keys = new Set(store.keys);
    for (const key of [...keys].sort((left, right) => rankOf(left) - rankOf(right))) {
      if (copied.has(key) && !key.endsWith("version-hint.text")) continue;
      await mkdir(dirname(join(root, key)), { recursive: true });
      await writeFile(join(root, "partial"), (await store.read(key)) ?? "");
      await rename(join(root, "partial"), join(root, key));
    }
    for (const key of copied.difference(keys)) await rm(join(root, key));
    copied = keys;
  };
}

export async function startFollowers(reader: "pyiceberg" | "spark", workingDirectory: string) {
  const [command = "", ...words] = await pythonOf(reader);
  const child = spawn(command, [...words, join(import.meta.dir, "follow_table.py"), reader], { cwd: workingDirectory });
  const exited = once(child, "exit");
  let errors = "";
  child.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ask = async (request: object): Promise<Poll> => {
    child.stdin.write(`${JSON.stringify(request)}\n`);
    const line = await lines.next();
    if (line.done === true) throw new Error(`the followers have ended:\n${errors}`);
    return JSON.parse(line.value);
  };
  return {
    /** Returns the rows that are new to the follower. */
    poll: (follower: Follower): Promise<Poll> => ask(follower),
    closeAll: (): Promise<unknown> => ask({}),
    async stop(): Promise<void> {
      child.stdin.end();
      await exited;
    },
  };
}
