/** Compares the mirror of the command log with the database, for a start and for `pico doctor`. */
import { MirrorAheadError } from "../../metadata/mirror/log-mirror.ts";
import type { Obstacle } from "./obstacles.ts";

/**
 * Runs `check`, which is that of the mirror, and returns an obstacle if the database lacks mirrored commands. It is for Postgres, whose
 * older state may still have a WAL that is worth more than those commands. Any other error is rethrown.
 */
export async function findMirroredLoss(check: () => Promise<unknown>): Promise<Obstacle[]> {
  try {
    await check();
    return [];
  } catch (error) {
    if (!(error instanceof MirrorAheadError)) throw error;
    return [
      {
        kind: "lost_commands",
        message: error.problem,
        remedy: "use the latest database, or rebuild it from the mirror with pico restore (docs/operate/recovery/lost-database.md)",
        consequence: "the commands that the database lacks are deleted from the mirror",
      },
    ];
  }
}
