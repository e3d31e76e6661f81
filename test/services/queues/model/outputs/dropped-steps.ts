/** Notes which inline steps the queues have dropped. A queue stores that only with its next write, which may be an upkeep away. */
import { InlineStreams } from "../../../../../src/services/queues/state/job-streams/inline-streams.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";

const droppedNames = new Set<string>();

/** Only one sequence runs at a time. */
export function watchDroppedSteps(): Disposable {
  droppedNames.clear();
  const uninstall = patchMethod(
    InlineStreams.prototype,
    "change",
    (change) =>
      function (this: InlineStreams, row) {
        if (row.kind === "dropped") droppedNames.add(row.name);
        else droppedNames.delete(row.name);
        change.call(this, row);
      },
  );
  return { [Symbol.dispose]: uninstall };
}

export function areStepsDropped(name: string): boolean {
  return droppedNames.has(name);
}
