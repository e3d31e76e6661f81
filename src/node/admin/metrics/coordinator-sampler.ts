/** Samples the groups or the queues that this node coordinates. Their streams may be on other nodes, so a scrape cannot do that itself. */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type Clock, settlesWithin, type Timer } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { LoadedCoordinators } from "../../../services/coordination/loaded-coordinators.ts";
import type { Router } from "../../../services/ownership/router.ts";
import { KeptSamples } from "./kept-samples.ts";

export const SAMPLE_INTERVAL_MS = 15_000;
/** How many groups of the cluster have metrics even if they are idle, and how many queues. */
export const SAMPLED_MAX = 200;
const CONCURRENT_SAMPLES_MAX = 8;
/** How long a round waits for a sample. The second applies once several have been late. */
const WAIT_MS = 5000;
const SHORT_WAIT_MS = 250;
const LOGGED_NAMES_MAX = 5;

/** The sample is null if the stream is not coordinated here, or is moving or has been deleted. */
type Outcome<Sample> = { readonly sample: Sample | null } | { readonly problem: string };

interface Request<Sample> {
  outcome?: Outcome<Sample>;
}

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
  /** By name, the samples that are being taken, or have arrived too late for their round. */
  readonly #requests = new Map<string, Request<Sample>>();
  /** By name, why the last sample is missing. The least recently asked is first. */
  readonly #unresponsive = new Map<string, string>();
  readonly #askedInRound = new Set<string>();
  #timeoutsInRound = 0;
  #troubledRounds = 0;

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

  /** Whether a sample has all its values. One that lacks some is shown, and yet counts as unresponsive. */
  protected isComplete(_sample: Sample): boolean {
    return true;
  }

  protected exists(name: string): boolean {
    return this.core()?.metadata.view.listStreams(this.prefix + name, null, 1)[0]?.name === this.prefix + name;
  }

  protected get unresponsiveCount(): number {
    return this.#unresponsive.size;
  }

  /** Has null for each stream that is not coordinated here, or does not respond. */
  protected sampleEach(core: Core, names: readonly string[]): Promise<(Sample | null)[]> {
    return mapConcurrently(names, CONCURRENT_SAMPLES_MAX, (name) => this.#sampleInTime(core, name));
  }

  /** A sample that hangs must not freeze the others. It goes on meanwhile, and stands in for the next one if that is late too. */
  async #sampleInTime(core: Core, name: string): Promise<Sample | null> {
    this.#askedInRound.add(name);
    const earlier = this.#requests.get(name);
    const isHanging = earlier !== undefined && earlier.outcome === undefined;
    const outcome = (isHanging ? undefined : await this.#request(core, name)) ?? earlier?.outcome ?? { problem: "it does not respond" };
    this.#unresponsive.delete(name);
    if ("problem" in outcome) this.#unresponsive.set(name, outcome.problem);
    else if (outcome.sample !== null && !this.isComplete(outcome.sample))
      this.#unresponsive.set(name, "one of its streams does not respond");
    return "sample" in outcome ? outcome.sample : null;
  }

  /** Returns undefined if the outcome is late. */
  async #request(core: Core, name: string): Promise<Outcome<Sample> | undefined> {
    const request: Request<Sample> = {};
    this.#requests.set(name, request);
    const taking = this.#sampleIfHere(core, name).then((outcome) => {
      request.outcome = outcome;
    });
    // Hundreds may hang for the same reason, and the round would then take many minutes.
    await settlesWithin(this.clock, taking, this.#timeoutsInRound < CONCURRENT_SAMPLES_MAX ? WAIT_MS : SHORT_WAIT_MS);
    if (request.outcome === undefined) this.#timeoutsInRound += 1;
    else this.#requests.delete(name);
    return request.outcome;
  }

  async #sampleIfHere(core: Core, name: string): Promise<Outcome<Sample>> {
    try {
      if (!core.isReady || (await core.router.route(name, "pico")).kind !== "here") return { sample: null };
      const isCostly = core.coordinators?.isCostlyToAsk(name) === true && core.metadata.view.listStreams(name, null, 1)[0]?.name === name;
      return { sample: await this.#kept.get(name, isCostly, () => this.sample(core, name.slice(this.prefix.length))) };
    } catch (error) {
      if (!isPicoError(error)) this.log.warn("failed to sample metrics", { of: name, error });
      else if (error.code === "not_found" || error.code === "gone" || error.details.ownedElsewhere !== undefined) return { sample: null };
      return { problem: messageOf(error) };
    }
  }

  async #sampleAll(core: Core): Promise<void> {
    this.#kept.beginRound();
    this.#askedInRound.clear();
    this.#timeoutsInRound = 0;
    const { names: first, isTruncated } = await this.choose(core);
    const samples: Sample[] = (await this.sampleEach(core, first)).filter((sample) => sample !== null);
    this.samples = samples.concat(await this.sampleOthers(core, first));
    this.isTruncated = isTruncated;
    const others = [...new Set(this.watched).difference(new Set(first))];
    this.#watchedSamples = samples.concat((await this.sampleEach(core, others)).filter((sample) => sample !== null));
    // Those that have no turn in this round would otherwise stay in the count after they have recovered, or have been deleted.
    const unasked = this.#unresponsive.keys().filter((name) => !this.#askedInRound.has(name));
    const abandoned = this.#requests.keys().filter((name) => !this.#askedInRound.has(name) && !this.#unresponsive.has(name));
    for (const name of [...abandoned]) this.#requests.delete(name);
    await this.sampleEach(core, [...unasked.take(SAMPLED_MAX)]);
    this.#logUnresponsive();
  }

  /** A move or a load can make one round fail, so this waits for a second. It logs once for each such period. */
  #logUnresponsive(): void {
    this.#troubledRounds = this.#unresponsive.size === 0 ? 0 : this.#troubledRounds + 1;
    if (this.#troubledRounds !== 2) return;
    const examples = Array.from(this.#unresponsive.entries().take(LOGGED_NAMES_MAX), ([name, problem]) => `${name}: ${problem}`);
    this.log.warn("failed to sample some groups or queues, so they lack metrics", { count: this.#unresponsive.size, examples });
  }
}
