/**
 * Renders the metrics in the Prometheus text format. Nothing is counted here: a scrape reads the counts that the node's
 * components already have. Its cost depends only on the number of metrics. It yields by time, because on a busy node each turn of
 * the event loop takes as long as a whole request.
 */
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Durations, HistogramDefinition, Labels, MetricDefinition, ValueDefinition } from "./metric.ts";
import type { NodeStats } from "./node-stats.ts";

/** Upper bounds of the exported buckets. They are powers of two, which align exactly with the buckets of `DurationHistogram`. */
export const BUCKET_BOUNDS_MS: readonly number[] = Array.from({ length: 18 }, (_, index) => 2 ** (index - 2));

export class PrometheusRenderer {
  readonly #registry = new Registry();
  readonly #definitions: readonly MetricDefinition[];
  readonly #clock: Clock;
  readonly #stats: () => Promise<NodeStats>;
  /** The statistics that the scrape in progress renders. */
  #current: NodeStats | null = null;
  #scrape: Promise<string> | null = null;

  constructor(definitions: readonly MetricDefinition[], clock: Clock, stats: () => Promise<NodeStats>) {
    this.#definitions = definitions;
    this.#clock = clock;
    this.#stats = stats;
    const current = () => this.#current;
    for (const definition of definitions) {
      if (definition.type === "histogram") new PrecountedHistogram(definition, this.#registry, current);
      else registerValues(definition, this.#registry, current);
    }
  }

  /** Concurrent callers share one scrape. */
  text(): Promise<string> {
    this.#scrape ??= this.#render().finally(() => {
      this.#scrape = null;
    });
    return this.#scrape;
  }

  async #render(): Promise<string> {
    this.#current = await this.#stats();
    const texts: string[] = [];
    // Its slices grow with the load, because a scrape that takes too long is dropped just when it is needed.
    const slices = new TimeSlicer(this.#clock, null, true);
    for (const { name } of this.#definitions) {
      texts.push(await this.#registry.getSingleMetricAsString(name));
      await slices.step(0);
    }
    return `${texts.join("\n")}\n`;
  }
}

function registerValues({ type, name, help, labels, read }: ValueDefinition, registry: Registry, current: () => NodeStats | null): void {
  const base = { name, help, labelNames: [...labels], registers: [registry] };
  const values = () => {
    const stats = current();
    return stats === null ? [] : read(stats);
  };
  // `reset` sets a metric without labels to 0. That differs from having no value, so `remove` deletes the series.
  if (type === "gauge") {
    new Gauge({
      ...base,
      collect() {
        this.reset();
        this.remove({});
        for (const series of values()) this.set(series.labels, series.value);
      },
    });
    return;
  }
  new Counter({
    ...base,
    collect() {
      this.reset();
      this.remove({});
      for (const series of values()) this.inc(series.labels, series.value);
    },
  });
}

/**
 * A histogram whose observations were recorded elsewhere. The registry reads its values from `getForPromString`, which
 * the type definitions of prom-client omit.
 */
class PrecountedHistogram extends Histogram {
  readonly #definition: HistogramDefinition;
  readonly #current: () => NodeStats | null;

  constructor(definition: HistogramDefinition, registry: Registry, current: () => NodeStats | null) {
    const { name, help, labels } = definition;
    super({ name, help, labelNames: [...labels], registers: [registry] });
    this.#definition = definition;
    this.#current = current;
  }

  async getForPromString() {
    const { name, help, read } = this.#definition;
    const stats = this.#current();
    const values = stats === null ? [] : read(stats).flatMap((durations) => seriesOf(name, durations));
    return { name, help, type: "histogram", values };
  }
}

interface Series {
  readonly metricName: string;
  readonly sharedLabels: Labels;
  readonly labels: Labels;
  readonly value: number;
}

function seriesOf(name: string, { labels: sharedLabels, durations }: Durations): Series[] {
  const counts = durations.cumulativeCounts(BUCKET_BOUNDS_MS);
  const bucket = (le: string, value: number) => ({ metricName: `${name}_bucket`, sharedLabels, labels: { le }, value });
  return [
    ...BUCKET_BOUNDS_MS.map((boundMs, index) => bucket(String(boundMs / 1000), counts[index] ?? 0)),
    bucket("+Inf", durations.count),
    { metricName: `${name}_sum`, sharedLabels, labels: {}, value: durations.sumMs / 1000 },
    { metricName: `${name}_count`, sharedLabels, labels: {}, value: durations.count },
  ];
}
