/**
 * Runs scrubs under load and faults. A scrub must never report an object as missing, corrupt or unknown to the database,
 * whatever happens concurrently. Orphans are deleted immediately, much sooner than an operator could request, and the store
 * checker verifies each delete.
 */
import type { ScrubReport, ScrubRun } from "../../../src/engine/scrub/report.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

/** How often to check whether the scrubbing process has ended. */
const POLL_MS = 500;

export class ScrubStarter extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const { world } = this.stage;
    const request = {
      verifies: prng.chance(0.5),
      deletesOrphans: prng.chance(0.7),
      minAgeMs: prng.pick([0, 0, 1000]),
      by: "operator",
    } as const;
    const node = prng.pick(this.nodes);
    const { built } = node;
    const running = built?.scrub(request) ?? null;
    let run: ScrubRun | undefined;
    while (running !== null && run === undefined && node.built === built) {
      run = (await Promise.race([running, this.sleep(POLL_MS)])) ?? undefined;
    }
    if (run === undefined) return;
    const { report, error } = run;
    const first = firstFinding(report);
    world.check(first === null, () => `a scrub found ${first}`);
    world.trace.count(error === null ? "scrub finished" : "scrub failed");
    world.trace.count("scrub orphan found", report.orphans.count);
    world.trace.count("scrub orphan deleted", report.deletedCount);
  }
}

/** Returns the first finding that must never occur, or null. */
function firstFinding({ missing, wrongSize, damaged, unexplained }: ScrubReport): string | null {
  // An upload can arrive after its stream is deleted and forgotten.
  const unknown = unexplained.items.filter(({ reason }) => reason !== "unknown_payload");
  const [lost] = [...missing.items, ...wrongSize.items, ...damaged.items, ...unknown];
  return lost === undefined ? null : JSON.stringify(lost);
}
