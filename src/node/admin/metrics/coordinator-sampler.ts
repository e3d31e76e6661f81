/** Samples the groups or the queues that this node coordinates. Their streams may be on other nodes, so a scrape cannot do that itself. */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { LoadedCoordinators } from "../../../services/coordination/loaded-coordinators.ts";
import type { Router } from "../../../services/ownership/router.ts";
import { KeptSamples } from "./kept-samples.ts";

export const SAMPLE_INTERVAL_MS = 15_000;
/** How many groups of the cluster have metrics even if they are idle, and how many queues. */
export const SAMPLED_MAX = 200;
const CONCURRENT_SAMPLES_MAX = 8;

export interface Chosen {
  /** The hidden streams that have metrics, whatever their samples show. */
  readonly names: readonly string[];
  /** Whether the cluster has others. */
  readonly isTruncated: boolean;
}

export interface CoordinatingCore {
  readonly isReady: boolean;
  readonly metadata: { readonly view: Pick<View, "listStreams"> };
  readonly router: Pick<Router, "route">;
  readonly coordinators?: Pick<LoadedCoordinators, "isCostlyToAsk">;
}

export abstract class CoordinatorSampler<Core extends CoordinatingCore, Sample> {
  protected samples: readonly Sample[] = [];
  /** Whether the cluster has more than are sampled. */
  protected isTruncated = false;
  /** What the names of the hidden streams begin with. */
  protected abstract readonly prefix: string;
  #timer: Timer | null = null;
  /** The hidden streams that have a history, or are among `written`. */
  protected watched: readonly string[] = [];
  /** The hidden streams that were written in the last interval. */
  protected written: ReadonlySet<string> = new Set();
  #watchedSamples: Sample[] = [];
  readonly #kept = new KeptSamples<Sample>();

  constructor(
    protected readonly clock: Clock,
    private readonly log: Logger,
    protected readonly core: () => Core | null,
  ) {}

  protected abstract sample(core: Core, name: string): Promise<Sample>;

  protected abstract choose(core: Core): Promise<Chosen>;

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

  /** Also samples these from now on, and returns the latest samples. Other kinds of `streams` are ignored. */
  watch(names: readonly string[], streams: readonly string[]): Sample[] {
    const own = streams.filter((name) => name.startsWith(this.prefix));
    this.written = new Set(own);
    this.watched = [...names.map((name) => this.prefix + name), ...own.slice(0, SAMPLED_MAX)];
    return this.#watchedSamples;
  }

  /** Adds samples from beyond the `first` streams. */
  protected async sampleOthers(_core: Core, _first: readonly string[]): Promise<Sample[]> {
    return [];
  }

  /** Returns null if the stream is not coordinated here, or is moving or has been deleted. */
  protected async sampleIfHere(core: Core, name: string): Promise<Sample | null> {
    try {
      if (!core.isReady || (await core.router.route(name, "pico")).kind !== "here") return null;
      const isCostly = core.coordinators?.isCostlyToAsk(name) === true && core.metadata.view.listStreams(name, null, 1)[0]?.name === name;
      return await this.#kept.get(name, isCostly, () => this.sample(core, name.slice(this.prefix.length)));
    } catch (error) {
      if (!isPicoError(error)) this.log.warn("failed to sample metrics", { of: name, error });
    }
    return null;
  }

  async #sampleAll(core: Core): Promise<void> {
    this.#kept.beginRound();
    const { names: first, isTruncated } = await this.choose(core);
    const samples = await this.#sampleEach(core, first);
    this.samples = samples.concat(await this.sampleOthers(core, first));
    this.isTruncated = isTruncated;
    const others = [...new Set(this.watched).difference(new Set(first))];
    this.#watchedSamples = samples.concat(await this.#sampleEach(core, others));
  }

  async #sampleEach(core: Core, names: readonly string[]): Promise<Sample[]> {
    const samples = await mapConcurrently(names, CONCURRENT_SAMPLES_MAX, (name) => this.sampleIfHere(core, name));
    return samples.filter((sample) => sample !== null);
  }
}
