import { expect, test } from "bun:test";
import type { OutboxSurvey } from "../../../../src/io/sql/outbox/survey.ts";
import { SAMPLE_INTERVAL_MS } from "../../../../src/node/admin/metrics/coordinator-sampler.ts";
import { OutboxSampler } from "../../../../src/node/admin/metrics/outbox-sampler.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";

const NO_ROWS = { rowCount: 0, isComplete: true, groups: [], groupCount: 0 };
const SURVEY: OutboxSurvey = { schema: "public", waiting: { ...NO_ROWS, rowCount: 7 }, failed: NO_ROWS };

/** Each query waits until the test resolves its entry in `queries`. */
function createSampler() {
  const clock = new ManualClock();
  const status = { location: "", isActive: true, appendedRows: 0, failedRows: 0, lastSuccessAtMs: 1, problem: null, waiting: [] };
  const queries: PromiseWithResolvers<unknown[]>[] = [];
  const connection = {
    query<Row>() {
      const query = Promise.withResolvers<unknown[]>();
      queries.push(query);
      return query.promise as Promise<Row[]>;
    },
    disconnect: () => {},
    close: () => {},
  };
  return { clock, status, queries, sampler: new OutboxSampler({ clock, log: silentLog, relay: { status }, connection }) };
}

test("a database that hangs gets one query, however many ask, and the stats do not wait for it", async () => {
  const { clock, queries, sampler } = createSampler();
  await clock.advance(10 * SAMPLE_INTERVAL_MS);
  const asked = [sampler.survey(), sampler.survey()];
  expect(queries).toHaveLength(1);
  expect(sampler.stats).toMatchObject({ isActive: true, survey: null });
  queries[0]?.resolve([SURVEY]);
  expect(await Promise.all(asked)).toEqual([SURVEY, SURVEY]);
});

test("a node that loses the lease stops querying, and does not report its old counts when it regains the lease", async () => {
  const { clock, status, queries, sampler } = createSampler();
  await clock.advance(0);
  queries[0]?.resolve([SURVEY]);
  await clock.advance(0);
  expect(sampler.stats).toMatchObject({ isDatabaseUp: true, survey: SURVEY });

  status.isActive = false;
  expect(sampler.stats).toMatchObject({ isDatabaseUp: null, survey: null });
  await clock.advance(10 * SAMPLE_INTERVAL_MS);
  expect(queries).toHaveLength(1);

  status.isActive = true;
  expect(sampler.stats.survey).toBeNull();
  await clock.advance(SAMPLE_INTERVAL_MS);
  expect(queries).toHaveLength(2);
});
