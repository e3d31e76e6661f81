/** The application of `tracing.ci.test.ts`. It sends and runs jobs with the guide's client, and prints the exported spans as trees. */
import { trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import postgres from "postgres";
import { client } from "./traced-client.mjs";

const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
provider.register();

const queue = client.queue("jobs");

function inSpan(name, work = async () => {}) {
  return trace.getTracer("application").startActiveSpan(name, (span) => work().finally(() => span.end()));
}

/** Runs one delivery, so that only the attempt that hangs has a timeout. */
function deliver(handler, options = {}) {
  const stop = new AbortController();
  const once = (message) => {
    stop.abort();
    return handler(message);
  };
  return queue.work(once, { ...options, signal: stop.signal, onError() {} });
}

async function chargeAndSleep(message) {
  await message.step("charge", () => (message.attempt === 1 ? Promise.reject(new Error("declined")) : inSpan("charge")));
  await message.sleep("rest", 3_600_000);
  await inSpan("query");
}

function printChildren(parentId, indent) {
  for (const span of exporter.getFinishedSpans()) {
    if (span.parentSpanContext?.spanId !== parentId) continue;
    const attempt = span.attributes["picomq.attempt"];
    console.log(indent + [span.name, attempt && `attempt ${attempt}`, span.status.message].filter(Boolean).join(", "));
    printChildren(span.spanContext().spanId, `${indent}  `);
  }
}

await queue.create({ attemptsMax: 2, backoffMs: 0, leaseMs: 600_000 });
const job = queue.job(await inSpan("request", () => queue.send("order")));
await deliver(() => Promise.reject(new Error("the provider is down")));
await deliver(() => new Promise(() => {}), { timeoutMs: 10 });
// The first call redrives the dead letter, and the second ends the sleep.
await job.retry();
await deliver(chargeAndSleep);
await deliver(chargeAndSleep);
await job.retry();
await deliver(chargeAndSleep);

const sql = postgres(process.env.DATABASE_URL);
await inSpan("transaction", () => sql.begin((transaction) => transaction(...queue.outboxStatement("receipt").template)));
await sql.end();
await deliver(() => inSpan("query"));

// A job without a trace must not join that of its worker.
await queue.send("untraced");
await inSpan("worker", () => deliver(() => inSpan("query")));

await provider.forceFlush();
printChildren(undefined, "");
