/** Samples the groups or the queues that this node coordinates. Their streams may be on other nodes, so a scrape cannot do that itself. */
import type { Clock, Timer } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Router } from "../../../services/ownership/router.ts";

export const SAMPLE_INTERVAL_MS = 15_000;
/** How many groups of the cluster always have metrics, and how many queues. */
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
  #watched: string[] = [];
  #watchedSamples: Sample[] = [];

  constructor(
    protected readonly clock: Clock,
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

  /** Also samples these from now on, without giving them metrics, and returns the latest samples. Other kinds of `streams` are ignored. */
  watch(names: readonly string[], streams: readonly string[]): Sample[] {
    const own = streams.filter((name) => name.startsWith(this.prefix));
    this.#watched = [...names.map((name) => this.prefix + name), ...own.slice(0, SAMPLED_MAX)];
    return this.#watchedSamples;
  }

  /** Adds samples from beyond the `first` streams. */
  protected async sampleOthers(_core: Core, _first: readonly string[]): Promise<Sample[]> {
    return [];
  }

  /** Returns null if the stream is not coordinated here, or is moving or has been deleted. */
  protected async sampleIfHere(core: Core, name: string): Promise<Sample | null> {
    try {
      if (core.isReady && (await core.router.route(name, "pico")).kind === "here")
        return await this.sample(core, name.slice(this.prefix.length));
    } catch (error) {
      if (!isPicoError(error)) this.log.warn("failed to sample metrics", { of: name, error });
    }
    return null;
  }

  async #sampleAll(core: Core): Promise<void> {
    const entries = core.metadata.view.listStreams(this.prefix, null, SAMPLED_MAX + 1);
    const first = entries.slice(0, SAMPLED_MAX).map(({ name }) => name);
    const samples: Sample[] = [];
    for (const name of first) {
      const sample = await this.sampleIfHere(core, name);
      if (sample !== null) samples.push(sample);
    }
    this.samples = samples.concat(await this.sampleOthers(core, first));
    this.isTruncated = entries.length > SAMPLED_MAX;
    for (const name of new Set(this.#watched).difference(new Set(first))) {
      const sample = await this.sampleIfHere(core, name);
      if (sample !== null) samples.push(sample);
    }
    this.#watchedSamples = samples;
  }
}
