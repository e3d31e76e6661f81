import { labelled, type MetricDefinition } from "./metric.ts";

export const SQS_METRICS: readonly MetricDefinition[] = [
  labelled("counter", "pico_sqs_requests_total", "SQS requests served", ["action"], ({ sqs }) =>
    [...sqs.actions].map(([action, { requestCount }]) => ({ labels: { action }, value: requestCount })),
  ),
  labelled("counter", "pico_sqs_errors_total", "SQS requests that failed, by error", ["action", "error"], ({ sqs }) =>
    [...sqs.actions].flatMap(([action, { errors }]) => [...errors].map(([error, value]) => ({ labels: { action, error }, value }))),
  ),
  {
    type: "histogram",
    name: "pico_sqs_request_duration_seconds",
    help: "Time from the start of an SQS request to its response, including the wait of a receive",
    labels: ["action"],
    read: ({ sqs }) => [...sqs.actions].map(([action, { durations }]) => ({ labels: { action }, durations })),
  },
];
