/** Writers that cannot repeat a request whose response is lost: plain appends, and the producer of the official Durable Streams client. */
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import { Ledger } from "../ledger.ts";
import { inBackground, type LoadContext, makeNumbered, numberOf, pause, RETENTION_MS } from "../load.ts";
import { startSecondReads } from "../second-reads.ts";

const INTERVAL_MS = 100;
const RECORD_BYTES = 200;
const CONTENT_TYPE = "application/json";

export function plainAppends(context: LoadContext): Promise<string> {
  const stream = context.site.client.stream("/plain");
  return appendInTurn(context, stream.name, (body) => stream.append(body));
}

export function officialProducer(context: LoadContext): Promise<string> {
  const name = "/official";
  const stream = new DurableStream({ url: context.site.durableStreamsUrl + name, contentType: CONTENT_TYPE });
  // `flush` succeeds even if a batch was dropped.
  const errors: Error[] = [];
  const producer = new IdempotentProducer(stream, "soak", { onError: (error) => errors.push(error) });
  return appendInTurn(context, name, async (body) => {
    producer.append(body);
    await producer.flush();
    const error = errors.pop();
    if (error === undefined) return;
    await producer.restart();
    throw error;
  });
}

/** Only a kill may fail an append. */
async function appendInTurn(context: LoadContext, name: string, append: (body: string) => Promise<unknown>): Promise<string> {
  const stream = context.site.client.stream(name);
  await stream.create({ contentType: CONTENT_TYPE, retentionMs: RETENTION_MS });
  const ledger = new Ledger(`records of ${name}`, context.reportProblem);
  await using _secondReads = startSecondReads(context, name, ledger, numberOf);
  await using _reader = inBackground(context, async (signal) => {
    for await (const record of stream.records({ signal })) ledger.see(numberOf(record.json()), String(record.seq));
  });

  let failedCount = 0;
  for (let number = 0; await pause(INTERVAL_MS, context.ending); number++) {
    try {
      await append(JSON.stringify(makeNumbered(number, RECORD_BYTES)));
      ledger.acknowledge(number);
    } catch (error) {
      if (context.fault.signal === "SIGKILL") failedCount += 1;
      else context.reportProblem(error);
    }
  }
  return `${await ledger.settle()} (${failedCount} more failed during kills)`;
}
