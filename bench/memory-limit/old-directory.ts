/**
 * Whether a node opens a directory in which another executable, with more memory, has described long queues, and then runs every job.
 *
 *   bun bench/memory-limit/old-directory.ts --writer EXECUTABLE [--writer-memory 4096] [--directory DIR] [--queues 150] [--jobs 10000]
 *
 * `--directory` keeps what the writer has left, in a subdirectory for each size. Later runs work on a copy of that, and need no
 * `--writer`. `backlog.ts` has the other flags. It needs root.
 */
import { cpSync, existsSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import { positiveInteger } from "../../test/e2e/bad-days/flags.ts";
import { Queues } from "../../test/e2e/bad-days/loads/queues.ts";
import { BACKLOG_FLAGS, Backlog } from "./backlog.ts";

const { values } = parseArgs({
  options: {
    ...BACKLOG_FLAGS,
    writer: { type: "string" },
    "writer-memory": { type: "string", default: "4096" },
    directory: { type: "string" },
  },
});

await Backlog.run(values, async (backlog) => {
  const written = resolve(values.directory ?? backlog.directory, `${values.queues}-queues-of-${values.jobs}`);
  if (existsSync(written)) console.log(`reusing ${written}`);
  else await write(backlog, written);
  cpSync(join(written, "data"), join(backlog.directory, "reader/data"), { recursive: true });

  const client = await backlog.startNode("reader");
  const queues = new Queues(client, "jobs", backlog.plan);
  queues.assumeSent();
  await backlog.drain(client, queues);
  await backlog.check(client, queues);
});

/** The directory gets its name last, so that the remains of an interrupted run are not reused. */
async function write(backlog: Backlog, written: string): Promise<void> {
  if (values.writer === undefined) throw new Error(`${written} does not exist: pass --writer with the executable that should write it`);
  const directory = `${written}.partial`;
  rmSync(directory, { recursive: true, force: true });
  const memoryBytes = positiveInteger("writer-memory", values["writer-memory"]) * MIB;
  const client = await backlog.startNode("writer", { program: resolve(values.writer), memoryBytes, directory });
  const queues = new Queues(client, "jobs", backlog.plan);
  await backlog.fill(client, queues);
  await backlog.supervisor.phase("describe", client.node, () => queues.describe(1));
  await client.node.crash();
  renameSync(directory, written);
}
