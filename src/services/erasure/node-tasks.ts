/**
 * Does this node's own part of each stage, and confirms it with a command:
 *
 * | stage | part |
 * | --- | --- |
 * | `records` | uploads what it had accepted before the request, so that the search finds it |
 * | `readers` | has applied the new generations, and so has dropped its cached records |
 * | `store` | deletes its WAL's old contents, and the temporary files that crashes have left |
 */
import { sameRegistration } from "../../domain/identity/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import type { Clock } from "../../lib/clock.ts";
import type { ErasureStage } from "../../metadata/commands/erasure-commands.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { keyOf, type RunningErasure, stageNameOf } from "./stage.ts";

export const CONFIRMED_STAGES: readonly ErasureStage[] = ["readers", "records", "store"];

export interface NodeTasksDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly engine: Pick<Engine, "uploadNow" | "clearWal">;
  /** Returns the stores to which this node may have written records of the scopes. */
  readonly storesOf: (scopeIds: readonly number[]) => readonly Pick<ObjectStore, "removeAbandoned">[];
}

export class NodeTasks {
  /** When this node first saw an erasure in the stage `store`, by `keyOf`. A temporary file that is written later has no erased record. */
  readonly #unreadableSinceMs = new Map<string, number>();

  constructor(private readonly deps: NodeTasksDeps) {}

  isConfirmed({ erasure }: RunningErasure): boolean {
    return erasure.confirmedBy.some((name) => sameRegistration(name, this.deps.metadata.registration));
  }

  /** Does the work once for all the erasures, which are in the given stage. Confirms nothing if it has to wait. */
  async confirm(stage: ErasureStage, erasures: readonly RunningErasure[]): Promise<void> {
    const { metadata, engine } = this.deps;
    if (stage === "records") await engine.uploadNow();
    if (stage === "store" && !(await this.#clearStores(erasures))) return;
    await Promise.all(erasures.map((running) => metadata.propose({ type: "confirm_erasure_stage", ...stageNameOf(running) }).outcome));
  }

  async #clearStores(erasures: readonly RunningErasure[]): Promise<boolean> {
    const { clock, metadata, engine, storesOf } = this.deps;
    if (isGcHeld(metadata)) return false;
    let latestMs = 0;
    for (const running of erasures) latestMs = Math.max(latestMs, this.#unreadableSinceMs.getOrInsert(keyOf(running), clock.nowMs()));
    const scopeIds = erasures.map(({ scopeId }) => scopeId);
    for (const store of storesOf(scopeIds)) if ((await store.removeAbandoned?.(latestMs)) === false) return false;
    if (!(await engine.clearWal())) return false;
    for (const running of erasures) this.#unreadableSinceMs.delete(keyOf(running));
    return true;
  }
}
