/** The alert rules and the Grafana dashboard refer to metrics that exist, and promtool accepts their queries. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { METRICS } from "../../src/node/admin/metrics/definitions.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { parsePrometheusText } from "../support/prometheus-text.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { isMissing, ROOT, readShipped, run } from "./deploy-files.ts";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: { severity: string };
  readonly annotations: { summary: string; remedy: string };
}

interface Dashboard {
  readonly templating: { list: readonly { type: string; query: string }[] };
  readonly panels: readonly { targets?: readonly { expr: string; legendFormat?: string }[] }[];
}

interface Query {
  readonly expr: string;
  /** The legend or summary, whose placeholders name labels. */
  readonly caption: string;
}

const PROMTOOL = Bun.which(join(ROOT, ".cache/promtool/promtool")) ?? "promtool";
const isSkipped = isMissing(PROMTOOL);
const SELECTOR = /\b((?:pico|process)_\w+|up)\b(?:\{([^}]*)\})?/g;
const MATCHER = /(\w+)(?:=~|=|!=|!~)"([^"]*)"/g;
/** Prometheus adds these to every series. */
const TARGET_LABELS = ["job", "instance"];

const { groups } = Bun.YAML.parse(readShipped("deploy/prometheus/alerts.yml")) as { groups: { rules: Rule[] }[] };
const rules = groups.flatMap((group) => group.rules);
const dashboard: Dashboard = JSON.parse(readShipped("deploy/grafana/picomq.json"));
const panelQueries = dashboard.panels.flatMap(({ targets = [] }) =>
  targets.map(({ expr, legendFormat = "" }) => ({ expr, caption: legendFormat })),
);
const autoscaler = Bun.YAML.parse(readShipped("deploy/kubernetes/autoscaler/scaled-object.yaml")) as {
  spec: { triggers: { metadata: { query: string } }[] };
};
const autoscalerQueries = autoscaler.spec.triggers.map(({ metadata }) => ({ expr: metadata.query, caption: "" }));
const queries: readonly Query[] = [
  ...autoscalerQueries,
  ...rules.map(({ expr, annotations }) => ({ expr, caption: annotations.summary })),
  ...panelQueries,
  ...dashboard.templating.list.filter(({ type }) => type === "query").map(({ query }) => ({ expr: query, caption: "" })),
];

/** The labels of each series name that a scrape can contain. */
const LABELS = new Map<string, readonly string[]>([["up", []]]);
for (const { name, type, labels } of METRICS) {
  if (type !== "histogram") LABELS.set(name, labels);
  else
    LABELS.set(`${name}_bucket`, [...labels, "le"])
      .set(`${name}_count`, labels)
      .set(`${name}_sum`, labels);
}

function selectorsOf(expr: string): { name: string; matchers: { label: string; values: string[] }[] }[] {
  return [...expr.matchAll(SELECTOR)].map(([, name = "", matchers = ""]) => ({
    name,
    matchers: [...matchers.matchAll(MATCHER)].map(([, label = "", values = ""]) => ({ label, values: values.split("|") })),
  }));
}

/** Returns the metrics and labels that the query names but the server does not define. */
function unknownNames({ expr, caption }: Query): string[] {
  const selectors = selectorsOf(expr);
  const known = [...TARGET_LABELS, ...selectors.flatMap(({ name }) => LABELS.get(name) ?? [])];
  const labels = [
    ...selectors.flatMap(({ matchers }) => matchers.map(({ label }) => label)),
    ...[...expr.matchAll(/\b(?:by|on) \(([^)]+)\)/g)].flatMap(([, list = ""]) => list.split(", ")),
    ...[...caption.matchAll(/\{\{(?: \$labels\.)?(\w+)/g)].map(([, label = ""]) => label),
  ];
  return [...selectors.map(({ name }) => name).filter((name) => !LABELS.has(name)), ...labels.filter((label) => !known.includes(label))];
}

test("unknown metrics and labels are found in selectors, groupings and captions", () => {
  const expr = 'sum by (a, code) (pico_http_errors_total{b="1"}) / pico_none + pico_append_duration_seconds';
  expect(unknownNames({ expr, caption: "{{c}} {{ $labels.d }} {{ $value }}" })).toEqual([
    "pico_none",
    "pico_append_duration_seconds",
    "b",
    "a",
    "c",
    "d",
  ]);
});

test("every query names only metrics and labels that the server defines", () => {
  expect(panelQueries.length).toBeGreaterThan(30);
  expect(queries.filter(({ expr }) => selectorsOf(expr).length === 0)).toEqual([]);
  expect(queries.flatMap(unknownNames)).toEqual([]);
});

test("every label value that a query selects appears in a scrape", async () => {
  await using node = await MemoryNode.start();
  const scrub = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  expect((await fetch(`${node.admin}/admin/scrub`, scrub)).ok).toBe(true);
  const scrape = async () => parsePrometheusText(await (await fetch(`${node.admin}/metrics`)).text());
  let metrics = await scrape();
  while (metrics.get("pico_scrub_findings")?.series.length === 0) metrics = await scrape();
  const series = [...metrics.values()].flatMap((metric) => metric.series);
  const present = new Set(
    series.flatMap(({ name, labels }) => Object.entries(labels).map(([label, value]) => `${name} ${label}=${value}`)),
  );
  // Queues are sampled only every 15 s. The test of the definitions has their labels.
  present.add("pico_queue_messages state=dead");
  // Users name the groups. The cases of the alerts have one that matches.
  present.add("pico_group_lag_records group=console-consumer-.*");
  present.add("pico_group_records_without_commit group=console-consumer-.*");
  const selected = queries
    .flatMap(({ expr }) => selectorsOf(expr))
    .flatMap(({ name, matchers }) =>
      matchers
        .filter(({ label }) => !TARGET_LABELS.includes(label))
        .flatMap(({ label, values }) => values.map((value) => `${name} ${label}=${value}`)),
    );
  expect(selected).toContain("pico_http_errors_total code=corrupt");
  expect(selected.filter((one) => !present.has(one))).toEqual([]);
}, 180_000);

test("every alert has a severity, a remedy and a test in which it fires", () => {
  const tests = readShipped("test/deploy/alert-cases.yml");
  for (const { alert, labels, annotations } of rules) {
    expect(labels.severity).toMatch(/^(critical|warning)$/);
    expect(annotations.remedy).toMatch(/\w\.$/);
    expect(tests).toContain(`alertname="${alert}"`);
  }
});

test.skipIf(isSkipped)(
  "promtool accepts the scrape configuration, the rules and the dashboard's queries",
  async () => {
    await using folder = await makeTemporaryFolder();
    const path = join(folder.path, "dashboard.yml");
    const recorded = [...panelQueries, ...autoscalerQueries].map(({ expr }, index) => ({
      record: `panel:${index}`,
      expr: expr.replaceAll("$__rate_interval", "1m"),
    }));
    await Bun.write(path, JSON.stringify({ groups: [{ name: "dashboard", rules: recorded }] }));
    expect(await run([PROMTOOL, "check", "rules", "deploy/prometheus/alerts.yml", path])).toMatchObject({ exitCode: 0 });
    expect(await run([PROMTOOL, "check", "config", "--syntax-only", "deploy/prometheus/prometheus.yml"])).toMatchObject({ exitCode: 0 });
  },
  180_000,
);

test.skipIf(isSkipped)(
  "each alert fires on its fault, and none fires on a failover",
  async () => {
    expect(await run([PROMTOOL, "test", "rules", "test/deploy/alert-cases.yml"])).toMatchObject({ exitCode: 0 });
  },
  240_000,
);
