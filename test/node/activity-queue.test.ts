import { expect, test } from "bun:test";
import { LANE_JOBS_MAX, WorkQueue } from "../../src/lib/async/work-queue.ts";
import { type AdminServiceDeps, createAdminService } from "../../src/node/admin/service/admin-service.ts";
import { quiet } from "../support/manual-clock.ts";
import { SteppedLoop } from "../support/stepped-loop.ts";

test("handles one activity request per event loop turn, and sheds requests beyond the lane's limit", async () => {
  const loop = new SteppedLoop();
  const described: (number | null)[] = [];
  const collector = { activity: (sinceMs: number | null) => described.push(sinceMs) };
  const source = createAdminService({ collector, settings: {}, work: new WorkQueue(loop) } as unknown as AdminServiceDeps);
  for (let index = 0; index < LANE_JOBS_MAX.admin; index++) void source.activity(index, null);
  expect(await source.activity(null, null).catch((error: unknown) => error)).toMatchObject({ code: "unavailable" });
  loop.turn();
  await quiet();
  expect(described).toEqual([0]);
});
