/** The total lag on a group's page, and the history behind its chart. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { firstUncommittedOffset, formatTimeLag, formatTotalLag, furthestBehind, sumLag } = await import(
  join(import.meta.dir, "../../public/app/group/lag.js")
);
const { joinSamples } = await import(join(import.meta.dir, "../../public/app/history.js"));

test("an unknown lag does not count as zero", () => {
  const groups = [[], [2, 3], [null, 0], [null, 1200]].map((lags) => lags.map((lag) => ({ lag })));
  expect(groups.map((units) => sumLag(units).total)).toEqual([0, 5, null, null]);
  expect(groups.map(formatTotalLag)).toEqual(["0", "5", "unknown", "at least 1,200"]);
});

test("the total names the partitions with records in which a Kafka group has no commit", () => {
  const units = [{ lag: 2 }, { lag: 0, recordsWithoutCommit: 500 }, { lag: 0, recordsWithoutCommit: 0 }];
  expect([sumLag(units).total, formatTotalLag(units)]).toEqual([2, "2 (no commit in 1 partition)"]);
});

test("a partition with records and no commit never has the time lag none", () => {
  const units = [
    { lag: 0, recordsWithoutCommit: 1820, lagMs: 5000 },
    { lag: 0, recordsWithoutCommit: 1820, lagMs: null },
    { lag: 0, recordsWithoutCommit: 1820, lagMs: 0 },
    { lag: 0, recordsWithoutCommit: 0, lagMs: 0 },
  ];
  expect(units.map((unit) => formatTimeLag([unit]))).toEqual([expect.stringMatching(/^5/), "unknown", "unknown", "none"]);
});

test("a table that is too long keeps a partition without a commit before those that are up to date", () => {
  const units = [{ lag: 0 }, { lag: 0 }, { lag: 0, recordsWithoutCommit: 500 }, { lag: 1 }];
  expect(furthestBehind(units, 2)).toEqual(units.slice(2));
});

test("the offset that a reset proposes is not below the start of a trimmed partition", () => {
  const units = [
    { position: null, nextSeq: 500, lag: 0, recordsWithoutCommit: 100 },
    { position: 3, nextSeq: 500, lag: 100 },
    { position: 500, nextSeq: 500, lag: 0 },
  ];
  expect(units.map(firstUncommittedOffset)).toEqual([400, 400, 500]);
});

test("the page's samples continue the stored ones, and a pause becomes a gap", () => {
  const [seen, stored, later] = [1, 2, 60_000].map((atMs) => ({ atMs, lag: 1 }));
  expect(joinSamples([stored], [seen, later])).toEqual([stored, { atMs: 59_999 }, later]);
});
