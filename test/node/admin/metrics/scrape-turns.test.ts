import { expect, spyOn, test } from "bun:test";
import { WORK_SLICE_MS } from "../../../../src/lib/async/time-slicer.ts";
import { gauge } from "../../../../src/node/admin/metrics/metric.ts";
import type { NodeStats } from "../../../../src/node/admin/metrics/node-stats.ts";
import { PrometheusRenderer } from "../../../../src/node/admin/metrics/prometheus.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

test.each([
  [0, 0],
  [WORK_SLICE_MS / 10, 20],
])("a scrape of 200 metrics that take %d ms each yields %d times", async (metricMs, turnCount) => {
  const clock = new ManualClock();
  let elapsedMs = 0;
  spyOn(clock, "monotonicMs").mockImplementation(() => elapsedMs);
  const turns = spyOn(clock, "soon");
  const read = (): number => {
    elapsedMs += metricMs;
    return 1;
  };
  const metrics = Array.from({ length: 200 }, (_, index) => gauge(`metric_${index}`, "A metric", read));
  expect(await new PrometheusRenderer(metrics, clock, async () => ({}) as NodeStats).text()).toEndWith("metric_199 1\n");
  expect(turns).toHaveBeenCalledTimes(turnCount);
});
