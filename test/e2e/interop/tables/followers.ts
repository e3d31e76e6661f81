/** Runs readers that follow a table's snapshots in another process: PyIceberg's incremental scan, or Spark's streaming read. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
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
}

/** Has only the columns that the reader knows. */
export type FollowedRow = { readonly seq: number } & Readonly<Record<string, number | null>>;
export type Poll = { readonly rows: readonly FollowedRow[] } | { readonly error: string };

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
