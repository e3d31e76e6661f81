/** Decides when each step of a stage starts. A lane runs one step after another, and several lanes run side by side. */
import { availableParallelism, cpus } from "node:os";
import type { Stage, Step } from "./test-step.ts";

/** Many more concurrent steps would need more memory than a small machine has. */
const MAIN_LANES_MAX = 4;
const IDLE_SAMPLE_MS = 2000;
/** A spare lane starts a step if at least this much of one core was idle. */
const IDLE_CORES_MIN = 0.2;

export interface LaneOptions {
  readonly mainLaneCount: number;
  /** Watches the machine for a moment, and says whether it has CPU time to spare. */
  readonly isMachineIdle: () => Promise<boolean>;
}

/**
 * Runs every step of a stage once.
 *
 * - The main lanes take the foreground steps in their order, and then help with the background steps.
 * - One more lane takes the background steps, and then becomes a spare lane.
 * - A spare lane starts a step only while a core is idle, as when all running steps wait for timeouts. It takes the last foreground
 *   step, which is the shortest, so that the machine is not overloaded for long once the others compute again.
 */
export async function runInLanes(
  stage: Stage,
  run: (step: Step) => Promise<void>,
  { mainLaneCount, isMachineIdle }: LaneOptions = { mainLaneCount: mainLaneCountOf(stage), isMachineIdle: hasIdleCore },
): Promise<void> {
  const foreground = stage.filter((step) => step.isBackground !== true);
  const background = stage.filter((step) => step.isBackground === true);
  const runAll = async (waiting: Step[]): Promise<void> => {
    for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) await run(step);
  };
  const runWhileIdle = async (): Promise<void> => {
    while (foreground.length > 0) {
      const step = (await isMachineIdle()) ? foreground.pop() : undefined;
      if (step !== undefined) await run(step);
    }
  };
  const mainLanes = Array.from({ length: mainLaneCount }, () => runAll(foreground).then(() => runAll(background)));
  // A stage without background steps gets no spare lanes: its steps either compute all the time, or are few.
  const otherLanes = background.length === 0 ? [] : [runAll(background).then(runWhileIdle), runWhileIdle()];
  await Promise.all([...mainLanes, ...otherLanes]);
}

/** Steps spend some of their time waiting. If those that compute are set apart as background steps, the rest wait about half of it. */
function mainLaneCountOf(stage: Stage): number {
  const cores = availableParallelism();
  const hasBackground = stage.some((step) => step.isBackground === true);
  return Math.min(MAIN_LANES_MAX, hasBackground ? 2 * cores : cores + 1);
}

async function hasIdleCore(): Promise<boolean> {
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const idleMsBefore = idleMs();
  await Bun.sleep(IDLE_SAMPLE_MS);
  return idleMs() - idleMsBefore >= IDLE_CORES_MIN * IDLE_SAMPLE_MS;
}
