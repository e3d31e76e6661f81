/** Samples the groups or the queues that this node coordinates. Their streams may be on other nodes, so a scrape cannot do that itself. */
import type { Clock, Timer } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Router } from "../../../services/ownership/router.ts";

export const SAMPLE_INTERVAL_MS = 15_000;
/** Bounds the values of the `group` label across the cluster, and those of the `queue` label. */
export const SAMPLED_MAX = 200;

export interface CoordinatingCore {
  readonly isReady: boolean;
  readonly metadata: { readonly view: Pick<View, "listStreams"> };
  readonly router: Pick<Router, "route">;
}

export abstract class CoordinatorSampler<Core extends CoordinatingCore, Sample> {
  protected samples: readonly Sample[] = [];
  /** Whether the cluster has more than are sampled. */
  protected isTruncated = false;
  /** What the names of the hidden streams begin with. */
  protected abstract readonly prefix: string;
  #timer: Timer | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
    private readonly core: () => Core | null,
  ) {}

  protected abstract sample(core: Core, name: string): Promise<Sample>;

  start(): void {
    this.#timer = this.clock.schedule(SAMPLE_INTERVAL_MS, async () => {
      const core = this.core();
      if (core?.isReady) await this.#sampleAll(core);
      if (this.#timer !== null) this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Leaves out those that are not coordinated here, or are moving or have been deleted. */
  async #sampleAll(core: Core): Promise<void> {
    const entries = core.metadata.view.listStreams(this.prefix, null, SAMPLED_MAX + 1);
    const samples: Sample[] = [];
    for (const { name } of entries.slice(0, SAMPLED_MAX)) {
      if (!core.isReady) break;
      try {
        if ((await core.router.route(name, "pico")).kind === "here") samples.push(await this.sample(core, name.slice(this.prefix.length)));
      } catch (error) {
        if (!isPicoError(error)) this.log.warn("failed to sample metrics", { of: name, error });
      }
    }
    this.samples = samples;
    this.isTruncated = entries.length > SAMPLED_MAX;
  }
}
