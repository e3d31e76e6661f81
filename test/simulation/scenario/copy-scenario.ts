/** The part of a run that concerns copies: one that keeps its original's offsets, and one that appends. */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { MIB } from "../../../src/lib/units.ts";
import { recordsOf } from "../../../src/services/topics/segments/local-segments.ts";
import { Copier } from "../actors/copies/copier.ts";
import { COPY_PREFIX, CopyChecker } from "../checkers/copy-checker.ts";
import type { Actor } from "../clients/stage.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** A copier pauses longer than other clients, because the run ends after a number of operations. */
const THINK_FACTOR = 3;
const REQUEST_TIMEOUT_MS = 300_000;
const ATTEMPTS_MAX = 60;
const PAUSE_MS = 1000;

export class CopyScenario {
  readonly #copies: readonly { readonly checker: CopyChecker; readonly copiers: readonly [Copier, Copier] }[];

  constructor(
    private readonly deps: TopicScenarioDeps,
    thinkMs: number,
  ) {
    this.#copies = ["kept", "appended"].map((kind) => {
      const checker = new CopyChecker(deps.stage.world, COPY_PREFIX + kind, kind === "kept");
      const copier = (number: number) => new Copier(deps, `copier ${number} of ${checker.name}`, THINK_FACTOR * thinkMs, checker);
      return { checker, copiers: [copier(1), copier(2)] };
    });
  }

  createActors(): readonly Actor[] {
    return this.#copies.flatMap(({ copiers }) => copiers);
  }

  /** Also shows that each copy can go on. */
  async readBack(): Promise<void> {
    for (const { checker, copiers } of this.#copies) {
      const position = await this.#untilKnown(checker.name, () => copiers[0].send(1, REQUEST_TIMEOUT_MS));
      checker.checkRecords(await this.#readAll(checker.name), 0, position);
    }
  }

  async #readAll(name: string): Promise<StoredRecord[]> {
    const found: StoredRecord[] = [];
    for (let from = 0; ; ) {
      const request = { name, from, recordsMax: 0, bytesMax: MIB };
      const page = await this.#untilKnown(name, async () => {
        const response = await this.deps.client.ask(
          "copy read",
          { name, detail: "" },
          (service) => service.read(request),
          REQUEST_TIMEOUT_MS,
        );
        return response.kind === "value" ? response.value : null;
      });
      found.push(...recordsOf(page));
      if (page.isUpToDate) return found;
      from = page.next;
    }
  }

  async #untilKnown<Value>(name: string, attempt: () => Promise<Value | null>): Promise<Value> {
    const { world } = this.deps.stage;
    for (let count = 0; count < ATTEMPTS_MAX; count++) {
      const value = await attempt();
      if (value !== null) return value;
      await world.scheduler.sleep(PAUSE_MS, "a copy is tried again");
    }
    throw world.failed(`${name} cannot be used, though all faults have ended`);
  }
}
