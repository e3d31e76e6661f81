/** The part of a run that concerns payloads: their actors, and the checks after the faults have ended. */

import { decodeClaimCheck, pathOfClaimCheck } from "../../../src/domain/claim-check.ts";
import type { MaybePromise } from "../../../src/lib/async/maybe-promise.ts";
import { payloadsPrefix } from "../../../src/metadata/state/payload-key.ts";
import { PAYLOAD_PERIOD_MS } from "../../../src/metadata/state/payload-scope.ts";
import type { StreamService } from "../../../src/services/streams/stream-service.ts";
import { HourSkipper } from "../actors/payloads/hour-skipper.ts";
import type { PayloadStage, PayloadStream } from "../actors/payloads/payload-stage.ts";
import { StreamKeeper } from "../actors/payloads/stream-keeper.ts";
import { Uploader } from "../actors/payloads/uploader.ts";
import { PayloadChecker } from "../checkers/payload-checker.ts";
import type { Actor } from "../clients/stage.ts";
import { CLUSTER_ID } from "../cluster/cluster.ts";
import type { PayloadOptions } from "./payload-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** The main phase lasts at least this long, which is several rounds of sweeps. */
export const PAYLOAD_PHASE_MS_MIN = 120_000;
const FAILED_REQUESTS_MAX = 20;
const REQUEST_TIMEOUT_MS = 300_000;
/** Longer than a sweep's longest backoff. */
const SWEEP_MS_MAX = 15 * 60_000;
const POLL_MS = 2000;

export class PayloadScenario {
  readonly #shared: PayloadStage;
  readonly #keeper: StreamKeeper;

  constructor(
    private readonly deps: TopicScenarioDeps,
    options: PayloadOptions,
  ) {
    const { stage, client, cluster } = deps;
    const checker = new PayloadChecker(stage.world, cluster.bucket, deps.checker);
    this.#shared = { stage, client, options, checker, streams: [], sentKeys: new Set() };
    this.#keeper = new StreamKeeper(this.#shared);
  }

  /** The streams that no client has tried to delete. The array is updated in place. */
  get streams(): readonly PayloadStream[] {
    return this.#shared.streams;
  }

  createActors(): readonly Actor[] {
    const shared = this.#shared;
    const uploaders = Array.from({ length: shared.options.uploaders }, (_, at) => new Uploader(shared, `uploader ${at}`));
    return [this.#keeper, new HourSkipper(shared.stage, shared.options.skipEveryMs, this.deps.cluster.database), ...uploaders];
  }

  /** Checks that sweeps remove the abandoned uploads and nothing that is read, and everything once the streams are deleted. */
  async drain(): Promise<void> {
    const { checker, sentKeys } = this.#shared;
    const { names } = this.#keeper;
    for (const name of names) await this.#readBack(name);
    await this.#untilSwept(() => checker.stored().find((key) => !sentKeys.has(key)));
    for (const name of names) await this.#readBack(name);
    for (const name of names) await this.#ask(name, (service) => service.delete(name));
    await this.#untilSwept(() => checker.stored()[0]);
  }

  async #readBack(name: string): Promise<void> {
    for (let from: number | "start" = "start"; ; ) {
      const request = { name, from, recordsMax: 100, bytesMax: 100_000 };
      const page = await this.#ask(name, (service) => service.read(request));
      if (page === null || page.next === page.from) return;
      for (const slice of page.slices) {
        for (const { offset, body, isReference } of slice.batch.records(slice.from).take(slice.to - slice.from)) {
          if (body === null || isReference !== true) throw this.deps.stage.world.failed(`offset ${offset} of ${name} is not a reference`);
          const key = payloadsPrefix(CLUSTER_ID) + pathOfClaimCheck(decodeClaimCheck(body));
          this.#shared.checker.sawReference(key, { streamId: page.info.streamId, offset });
        }
      }
      from = page.next;
    }
  }

  async #untilSwept(findLeftover: () => string | undefined): Promise<void> {
    const { world } = this.deps.stage;
    this.deps.cluster.database.stepClock(3 * PAYLOAD_PERIOD_MS);
    const endMs = world.nowMs + SWEEP_MS_MAX;
    while (findLeftover() !== undefined) {
      world.check(world.nowMs < endMs, () => `${findLeftover()} is never swept, though all faults have ended`);
      await world.scheduler.sleep(POLL_MS, "payloads are swept");
    }
  }

  /** Returns null if the stream does not exist. */
  async #ask<T>(name: string, operate: (service: StreamService) => MaybePromise<T>): Promise<T | null> {
    const { client, stage } = this.deps;
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const response = await client.ask("payload check", { name, detail: "" }, operate, REQUEST_TIMEOUT_MS);
      if (response.kind === "value") return response.value;
      if (response.kind === "rejected" && (response.error.code === "not_found" || response.error.code === "gone")) return null;
      await stage.world.scheduler.sleep(500, "ask again");
    }
    throw stage.world.failed(`${name} does not respond, though all faults have ended`);
  }
}
