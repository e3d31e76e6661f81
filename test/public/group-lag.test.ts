/** The total lag on a group's page, and the history behind its chart. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { formatTotalLag, sumLag, withSample } = await import(join(import.meta.dir, "../../public/app/group/lag.js"));

interface Sample {
  readonly atMs: number;
  readonly lag: number | null;
}

test("an unknown lag does not count as zero", () => {
  const groups = [[], [2, 3], [null, 0], [null, 1200]].map((lags) => lags.map((lag) => ({ lag })));
  expect(groups.map((units) => sumLag(units).total)).toEqual([0, 5, null, null]);
  expect(groups.map(formatTotalLag)).toEqual(["0", "5", "unknown", "at least 1,200"]);
});

test("a pause between samples becomes a gap", () => {
  const samples: Sample[] = withSample([{ atMs: 0, lag: 1 }], { atMs: 60_000, lag: 2 });
  expect(samples.map(({ lag }) => lag)).toEqual([1, null, 2]);
});

test("a long history stays bounded, and keeps its start and its gaps", () => {
  let samples: Sample[] = [];
  for (let index = 0; index < 5000; index++) samples = withSample(samples, { atMs: index * 2000, lag: index === 1001 ? null : index });
  expect(samples.length).toBeLessThanOrEqual(2000);
  expect([samples[0]?.lag, samples.at(-1)?.lag]).toEqual([0, 4999]);
  expect(samples.filter(({ lag }) => lag === null)).toEqual([{ atMs: 2_002_000, lag: null }]);
});
