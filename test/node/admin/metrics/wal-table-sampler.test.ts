import { expect, test } from "bun:test";
import type { TableBloat, VacuumBlocker } from "../../../../src/io/sql/postgres/table-bloat.ts";
import { SAMPLE_INTERVAL_MS } from "../../../../src/node/admin/metrics/coordinator-sampler.ts";
import { WalTableSampler } from "../../../../src/node/admin/metrics/wal-table-sampler.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";

test("a transaction whose start is hidden ages from its first sample, also across a failed one", async () => {
  const hidden: VacuumBlocker = { kind: "session", id: "7", role: "app", horizon: "100", ageTransactions: 5, ageSeconds: null };
  const results = [hidden, hidden, new Error("timeout"), hidden, { ...hidden, horizon: "200" }, { ...hidden, ageSeconds: 900 }, null];
  const measureTable = async (): Promise<TableBloat> => {
    const blocker = results.shift() ?? null;
    if (blocker instanceof Error) throw blocker;
    return { tableBytes: 1, blocker };
  };
  const clock = new ManualClock();
  const sampler = new WalTableSampler(clock, silentLog);
  sampler.start({ measureTable }, SAMPLE_INTERVAL_MS);
  const seconds: (number | undefined)[] = [];
  while (results.length > 0) {
    await clock.advance(SAMPLE_INTERVAL_MS);
    seconds.push(sampler.latest?.vacuumBlockedSeconds);
  }
  sampler.stop();
  expect(seconds).toEqual([0, 15, 15, 45, 0, 900, 0]);
});
