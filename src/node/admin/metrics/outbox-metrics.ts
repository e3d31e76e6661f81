/** The metrics of the outbox. A node without `--outbox` has none, and only the relay's node reports the database and its rows. */
import type { OutboxSurvey } from "../../../io/sql/outbox/survey.ts";
import { counter, gauge, type MetricDefinition } from "./metric.ts";

function surveyGauge(name: string, help: string, read: (survey: OutboxSurvey) => number): MetricDefinition {
  return gauge(name, help, ({ outbox }) => (outbox?.survey == null ? null : read(outbox.survey)));
}

export const OUTBOX_METRICS: readonly MetricDefinition[] = [
  gauge("pico_outbox_relay_active", "1 while this node relays the outbox", ({ outbox }) =>
    outbox === null ? null : Number(outbox.isActive),
  ),
  gauge("pico_outbox_database_up", "1 if the relay's last round could use the application's database", ({ outbox }) =>
    outbox?.isDatabaseUp == null ? null : Number(outbox.isDatabaseUp),
  ),
  counter("pico_outbox_appended_rows_total", "Rows that this node has appended and deleted", ({ outbox }) => outbox?.appendedRows ?? null),
  surveyGauge("pico_outbox_waiting_rows", "Rows that wait; a lower bound in a large table", ({ waiting }) => waiting.rowCount),
  surveyGauge("pico_outbox_failed_rows", "Rows that have an error; a lower bound in a large table", ({ failed }) => failed.rowCount),
  surveyGauge(
    "pico_outbox_oldest_age_seconds",
    "Age of the oldest row that waits, or 0 if none does",
    ({ waiting }) => (waiting.groups[0]?.oldestAgeMs ?? 0) / 1000,
  ),
];
