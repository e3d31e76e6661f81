/** Reruns the parents and children that workers have failed, and redrives such parents with their children. Some of them are not dead. */
import { FamilyRedrive } from "../../../../src/services/queues/recovery/family-redrive.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import { RERUN_OF } from "../../checkers/family-checker.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { FamilyDelivery, FamilyQueue, FamilyStage } from "./family-stage.ts";

export class FamilyRecoverer extends ClientActor {
  constructor(private readonly shared: FamilyStage) {
    super(shared.deps.stage, "family recoverer", shared.options.thinkMs);
  }

  protected async act(): Promise<void> {
    await Promise.all(this.shared.failed.splice(0).map((job) => this.#recover(job)));
  }

  async #recover(job: FamilyDelivery & { readonly queue: FamilyQueue }): Promise<void> {
    const { prng } = this;
    if (job.queue === "parents") await (prng.chance(0.6) ? this.#redrive(job) : this.#rerunParent(job));
    // The other children stay dead for their parent's redrive.
    else if (prng.chance(0.4)) await this.#rerunChild(job);
  }

  async #redrive({ ref }: FamilyDelivery): Promise<void> {
    const response = await this.shared.ask(`redrive the family of ${ref}`, (queues) =>
      new FamilyRedrive(queues, { monotonicMs: () => this.stage.world.nowMs }, "parents").runToEnd(ref),
    );
    if (response !== null && response.redriven > 1) this.stage.world.trace.count("redrive of a parent with its child");
  }

  async #rerunParent({ ref, body }: FamilyDelivery): Promise<void> {
    const { checker } = this.shared;
    const parent = checker.parents.get(body);
    if (parent === undefined) throw this.stage.world.failed(`${body} was never sent`);
    const replacement = checker.plan(parent.children, parent.waits);
    replacement.replaces = parent;
    do {
      const newRef = await this.#rerun("parents", ref, replacement.label);
      if (newRef === null) continue;
      parent.mayHaveEnded = true;
      checker.sawParent(replacement, newRef);
      this.stage.world.trace.count("rerun of a parent");
    } while (this.prng.chance(0.3));
  }

  async #rerunChild({ ref, body }: FamilyDelivery): Promise<void> {
    const newRef = await this.#rerun("children", ref, body.startsWith(RERUN_OF) ? body : RERUN_OF + ref);
    if (newRef !== null) this.stage.world.trace.count("rerun of a child");
  }

  async #rerun(queue: FamilyQueue, ref: string, body: string): Promise<string | null> {
    const request = { from: null, edit: { bodyBase64: btoa(JSON.stringify(body)), subject: null } };
    this.shared.failedRerunCounts[queue] += 1;
    const origin = await this.shared.ask(`rerun ${ref} as ${body}`, (queues) => queues.jobs(queue).rerun(ref, request));
    if (origin === null) return null;
    this.shared.failedRerunCounts[queue] -= 1;
    return formatRef(refPrefixOf(queue), origin);
  }
}
