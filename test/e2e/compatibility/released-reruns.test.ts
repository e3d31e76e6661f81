/** Workers of the floor release run a workflow with every kind of step on this checkout's node, and follow its reruns. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { ServeProcess } from "../../client/serve-process.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { runBatch } from "../handlers/batch.ts";
import { judge } from "../handlers/laws.ts";
import { type Block, type Case, HOUR_MS } from "../handlers/program.ts";
import { RUNTIMES } from "../handlers/workers.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

setDefaultTimeout(300_000);

/** This law has a deadline, which a slow machine can miss. */
const LAW_WITH_DEADLINE = 6;

/** It has no branches, so its laws hold at any speed. The test rejects the job during its last step. */
const PROGRAM: Block = [
  { op: "step", name: "fetch", ms: 0, inner: [{ op: "step", name: "page", ms: 0 }] },
  { op: "wait", name: "review", ms: 100, signal: "needed" },
  { op: "wait", name: "approval", ms: HOUR_MS, signal: 0 },
  { op: "call", name: "bill", children: [{ name: "invoice", fate: "succeeds", ends: 0, kind: "running" }] },
  { op: "step", name: "mail", ms: 0 },
  { op: "step", name: "archive", ms: 1000 },
];
/** The leaves above `archive`. */
const RESULT_COUNT = 6;

/** One for the top, and one for each step. */
const CASES: Case[] = Array.from({ length: RESULT_COUNT + 1 }, (_, seed) => {
  const rerun = { diesAfterResults: RESULT_COUNT, fromShare: (seed + 0.5) / (RESULT_COUNT + 1), edits: seed % 2 === 0 };
  return { seed, program: PROGRAM, reruns: [rerun] };
});

test.skipIf(!isReleaseThere())("workers of the floor release follow a rerun from each step, in both languages", async () => {
  using release = await extractRelease(FLOOR_COMMIT);
  await using scratch = await makeTemporaryFolder();
  const node = await ServeProcess.start(CURRENT_PROGRAM);
  const runIn = async (runtime: string, cases: Case[]): Promise<void> => {
    const workerCommand = await RUNTIMES[runtime](release.checkout, scratch.path);
    const histories = await runBatch({ nodeUrl: node.picoUrl, workerCommand, releasedWorkerCommand: [] }, cases);
    for (const history of histories) {
      const violations = judge(history).filter(({ law }) => law !== LAW_WITH_DEADLINE);
      expect(violations, `${runtime}\n${history}`).toEqual([]);
    }
    // On a slow machine, a job may succeed before the test can reject it. Its case is then repeated.
    const missed = histories.filter(({ replacement }) => replacement === null).map((history) => history.case);
    if (missed.length > 0) await runIn(runtime, missed);
  };
  await Promise.all(["node", "threads", "asyncio"].map((runtime) => runIn(runtime, CASES))).finally(() => node.remove());
});
