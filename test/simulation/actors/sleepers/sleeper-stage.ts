/** What the clients of a run with sleepers share. */
import type { StoredRecord } from "../../../../src/engine/records/record.ts";
import type { MaybePromise } from "../../../../src/lib/async/maybe-promise.ts";
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { SleeperChecker } from "../../checkers/sleeper-checker.ts";
import type { Serving, Subject } from "../../clients/client.ts";
import { SLEEPER_SOURCE, type SleeperOptions } from "../../scenario/sleeper-options.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";
import type { Prng } from "../../world/prng.ts";
import type { World } from "../../world/world.ts";

const TIMEOUT_MS = 10_000;
/** The limit for requests after the faults have ended. Reading many small, uncached objects is slow. */
const LAST_TIMEOUT_MS = 120_000;

export class SleeperStage {
  readonly world: World;
  readonly prng: Prng;
  readonly checker: SleeperChecker;

  constructor(
    readonly deps: TopicScenarioDeps,
    readonly options: SleeperOptions,
  ) {
    this.world = deps.stage.world;
    this.prng = this.world.prng.branch("sleepers");
    this.checker = new SleeperChecker(this.world, deps.cluster.bucket);
  }

  /** The source, or its segments. */
  get streams(): StreamEntry[] {
    return streamsOf(this.deps.checker.state, SLEEPER_SOURCE);
  }

  /** Any node serves the request, unless the subject has a name. Returns null if it has failed. */
  async ask<T>(what: string, subject: Partial<Subject>, operate: (serving: Serving) => MaybePromise<T>): Promise<T | null> {
    const response = await this.deps.client.ask(
      `sleepers ${what}`,
      { name: "", ...subject, detail: ` ${subject.detail ?? ""}` },
      (_service, _topics, serving) => operate(serving),
      this.world.faultsOn ? TIMEOUT_MS : LAST_TIMEOUT_MS,
    );
    return response.kind === "value" ? response.value : null;
  }

  /** Reads a whole stream. Returns null if a request has failed. */
  async read(name: string): Promise<StoredRecord[] | null> {
    const records: StoredRecord[] = [];
    const bytesMax = Math.round(this.prng.magnitude(2000, 1_000_000));
    for (let from: ReadRequest["from"] = "start"; ; ) {
      const request: ReadRequest = { name, from, recordsMax: 0, bytesMax };
      const page = await this.ask("read", { name, detail: `from ${from}` }, ({ service }) => service.read(request));
      if (page === null) return null;
      for (const slice of page.slices) records.push(...slice.batch.records(slice.from).filter(({ offset }) => offset < slice.to));
      if (page.isUpToDate) return records;
      from = page.next;
    }
  }
}
