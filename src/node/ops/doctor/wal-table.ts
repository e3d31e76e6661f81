/** Checks whether a long transaction bloats the table of a WAL in Postgres, or a lock blocks it. */
import type { PostgresSegmentTable } from "../../../io/sql/postgres/segment-table.ts";
import type { TableBloat, VacuumBlocker } from "../../../io/sql/postgres/table-bloat.ts";
import { messageOf } from "../../../lib/errors.ts";
import { formatBytes, formatCount } from "../../../lib/format-count.ts";
import { MIB } from "../../../lib/units.ts";
import type { Finding } from "./finding.ts";

const what = "WAL table";

/** The table normally holds two or three minutes of appends, so a transaction of this age has about doubled it. */
const LONG_SECONDS = 180;
/** These two apply if the age in seconds is hidden. A busy application reaches the count in a moment, so the size must agree. */
const LONG_TRANSACTIONS = 300;
const LARGE_TABLE_BYTES = 64 * MIB;

export async function checkWalTable(table: PostgresSegmentTable): Promise<readonly Finding[]> {
  try {
    const bloat = await table.measure();
    return bloat === null ? [] : [describeWalTable(bloat)];
  } catch (error) {
    // If the locks cannot be read either, the first error says why.
    const locker = await table.exclusiveLocker().catch(() => null);
    if (locker === null) return [{ level: "warn", what, detail: messageOf(error) }];
    const detail = `process ${locker} blocks all appends, because it holds or awaits an exclusive lock, as VACUUM FULL does; end it with SELECT pg_terminate_backend(${locker})`;
    return [{ level: "fail", what, detail }];
  }
}

export function describeWalTable({ tableBytes, blocker }: TableBloat): Finding {
  const size = formatBytes(tableBytes);
  if (blocker === null) return { level: "ok", what, detail: `${size}; no transaction holds back vacuum` };
  const { ageSeconds, ageTransactions } = blocker;
  const { name, remedy } = describeBlocker(blocker);
  const age = ageSeconds === null ? formatCount(ageTransactions, "transaction") : `${ageSeconds} s`;
  const detail = `${size}; ${name} has held back vacuum for ${age}`;
  const isLong = ageSeconds === null ? ageTransactions >= LONG_TRANSACTIONS && tableBytes >= LARGE_TABLE_BYTES : ageSeconds >= LONG_SECONDS;
  if (!isLong) return { level: "ok", what, detail };
  return { level: "warn", what, detail: `${detail}, so the table grows with every append; ${remedy}` };
}

function describeBlocker({ kind, id, role }: VacuumBlocker): { readonly name: string; readonly remedy: string } {
  const endQuery = "end the long query on that standby, or turn off its hot_standby_feedback";
  switch (kind) {
    case "session":
      return {
        name: `process ${id} of the role ${role}`,
        remedy: `let its transaction finish, or end it as that role with SELECT pg_terminate_backend(${id})`,
      };
    case "prepared":
      return { name: `the prepared transaction ${JSON.stringify(id)}`, remedy: "end it with COMMIT PREPARED or ROLLBACK PREPARED" };
    case "standby":
      return { name: `the standby of process ${id} in pg_stat_replication`, remedy: endQuery };
    case "slot":
      return { name: `the standby of the replication slot ${id}`, remedy: `${endQuery}; if the standby is gone, drop the slot` };
  }
}
