/**
 * The TypeScript side of the trace that `tracing.ci.test.ts` passes between the languages. It runs on Node, whose HTTP clients OpenTelemetry
 * instruments. It forwards the jobs of one queue to another, and prints each span as a line of JSON.
 */
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { UndiciInstrumentation } from "@opentelemetry/instrumentation-undici";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { client } from "./traced-client.mjs";

const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
provider.register();
new UndiciInstrumentation().enable();
new HttpInstrumentation().enable();
// The instrumentation patches this module when it is required.
const http = createRequire(import.meta.url)("node:http");

globalThis.handler = async (message) => {
  if (message.attempt === 1) throw new RangeError("the provider is down");
  await new Promise((resolve) => http.get(process.env.PICO_ENDPOINT, (response) => response.resume().on("end", resolve)));
  await message.report("half");
  await message.step("rest", () => sleep(10));
  for (const name of ["plain", "async"]) await client.queue(name).send("receipt", { output: true });
};
await import("./worker.mjs");

await provider.forceFlush();
for (const span of exporter.getFinishedSpans()) {
  const { name, attributes } = span;
  const { spanId: id, traceId } = span.spanContext();
  const isError = span.status.code === SpanStatusCode.ERROR;
  console.log(
    JSON.stringify({ traceId, id, parentId: span.parentSpanContext?.spanId ?? null, name, kind: SpanKind[span.kind], isError, attributes }),
  );
}
