/** The kinds of metrics, and how to define one. */
import type { DurationHistogram } from "../../../lib/telemetry/duration-histogram.ts";
import type { CoreStats, NodeStats } from "./node-stats.ts";

export type Labels = Readonly<Record<string, string>>;

export interface Value {
  readonly labels: Labels;
  readonly value: number;
}

export interface Durations {
  readonly labels: Labels;
  readonly durations: DurationHistogram;
}

interface Definition {
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
}

export type ValueDefinition = Definition & { readonly type: "gauge" | "counter"; read(stats: NodeStats): readonly Value[] };
export type HistogramDefinition = Definition & { readonly type: "histogram"; read(stats: NodeStats): readonly Durations[] };
export type MetricDefinition = ValueDefinition | HistogramDefinition;

/** A metric without labels. It has no value while `read` returns null. */
function single(type: "gauge" | "counter", name: string, help: string, read: (stats: NodeStats) => number | null): ValueDefinition {
  return {
    type,
    name,
    help,
    labels: [],
    read: (stats) => {
      const value = read(stats);
      return value === null ? [] : [{ labels: {}, value }];
    },
  };
}

export const gauge = (name: string, help: string, read: (stats: NodeStats) => number | null): ValueDefinition =>
  single("gauge", name, help, read);
export const counter = (name: string, help: string, read: (stats: NodeStats) => number | null): ValueDefinition =>
  single("counter", name, help, read);

/** These have no value until the metadata is loaded. */
export const coreGauge = (name: string, help: string, read: (core: CoreStats) => number | null): ValueDefinition =>
  gauge(name, help, ({ core }) => (core === null ? null : read(core)));
export const coreCounter = (name: string, help: string, read: (core: CoreStats) => number): ValueDefinition =>
  counter(name, help, ({ core }) => (core === null ? null : read(core)));

/** A metric with one value per combination of labels. */
export function labelled(
  type: "gauge" | "counter",
  name: string,
  help: string,
  labels: readonly string[],
  read: (stats: NodeStats) => readonly Value[],
): ValueDefinition {
  return { type, name, help, labels, read };
}

export function histogram(name: string, help: string, read: (stats: NodeStats) => DurationHistogram | null): HistogramDefinition {
  return {
    type: "histogram",
    name,
    help,
    labels: [],
    read: (stats) => {
      const durations = read(stats);
      return durations === null ? [] : [{ labels: {}, durations }];
    },
  };
}

export const coreHistogram = (name: string, help: string, read: (core: CoreStats) => DurationHistogram): HistogramDefinition =>
  histogram(name, help, ({ core }) => (core === null ? null : read(core)));
