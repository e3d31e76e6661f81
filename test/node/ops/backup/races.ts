/** Lets a test act as the node at a chosen step of a backup. */
import { openSqliteFile } from "../../../../src/io/sql/sqlite/open.ts";
import { SqliteStatements } from "../../../../src/io/sql/sqlite/statements.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import { decodeBatch, encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { type CopyDeps, setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { backUpToDirectory } from "../../../../src/node/ops/restore/copy-setup.ts";
import { silentLog } from "../../../support/silent-log.ts";

export function backUp(data: string, target: string, onProgress: CopyDeps["onProgress"]) {
  const deps = { clusterId: "picomq", clock: systemClock, random: systemRandom, log: silentLog, onProgress };
  return backUpToDirectory(deps, setupIn(data, "picomq"), target, { isForced: false, isVerifying: false });
}

/** Appends commands to the log on behalf of the last registration that wrote to it, as if that node were still running. */
export function appendCommands(path: string, commandsOf: (existing: readonly Command[]) => readonly Command[]): void {
  const { database } = openSqliteFile(path);
  try {
    const statements = new SqliteStatements(database, () => systemClock.nowMs());
    const { rows } = statements.readLog(0, 1000);
    const last = rows.at(-1);
    if (last === undefined) throw new Error("expected the log to have rows");
    const commands = commandsOf(rows.flatMap(({ payload }) => decodeBatch(payload, "test row").commands));
    const insert = {
      rowId: "f".repeat(32),
      proposer: last.proposer,
      batch: last.batch + 1,
      payload: encodeBatch(commands.map(encodeCommand)),
      fences: [],
    };
    expect(statements.insertBatch(insert)).toMatchObject({ inserted: true });
  } finally {
    database.close();
  }
}
