/** The two things that keep an erasure from deleting: a backup, and a store that refuses. */
import { ErasureActor, type ErasureActorDeps } from "./erasure-stage.ts";

const BLOCKED_MS_MIN = 5000;
const BLOCKED_MS_MAX = 120_000;

/** Holds garbage collection as a backup does. A backup that dies lets its hold expire. */
export class BackupTaker extends ErasureActor<ErasureActorDeps> {
  constructor(shared: ErasureActorDeps, everyMs: number) {
    super(shared, "backup taker", everyMs);
  }

  protected async act(): Promise<void> {
    const lastsMs = this.prng.magnitude(BLOCKED_MS_MIN, BLOCKED_MS_MAX);
    const response = await this.askAnyNode("begin backup", "", ({ holdGc }) => holdGc(lastsMs * 1.5));
    if (response.kind === "value") this.stage.world.trace.count("backup in progress");
    await this.sleep(lastsMs);
    if (this.prng.chance(0.8)) await this.askAnyNode("end backup", "", ({ holdGc }) => holdGc(null));
  }
}

/** Lets the bucket or the store of files refuse every delete for a while, as one does whose policy lacks that right. */
export class DeleteRefuser extends ErasureActor<ErasureActorDeps> {
  constructor(shared: ErasureActorDeps, everyMs: number) {
    super(shared, "delete refuser", everyMs);
  }

  protected async act(): Promise<void> {
    const { bucket, fileRoot } = this.shared.cluster;
    const store = this.prng.pick([bucket, fileRoot]);
    this.stage.world.trace.count("store refuses deletes");
    store.refusesDeletes = true;
    await this.sleep(this.prng.magnitude(BLOCKED_MS_MIN, BLOCKED_MS_MAX));
    store.refusesDeletes = false;
  }
}
