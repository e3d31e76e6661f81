/** The producer of the official Durable Streams client, which has no timeout and retries nothing. */
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import type { Traffic } from "../traffic.ts";
import { followStream, LONG_POLL_MS } from "./reading.ts";

const NAME = "/official";
const BATCHES_IN_FLIGHT = 3;
/** Longer than the producer lingers, so that each record is a batch, and the batches race through different nodes. */
const BATCH_INTERVAL_MS = 10;

export async function officialProducer(traffic: Traffic): Promise<void> {
  const stream = await DurableStream.create({ url: traffic.entrance.durableStreamsUrl + NAME, contentType: "application/json" });
  // `flush` succeeds even if a batch was dropped.
  const errors: Error[] = [];
  const producer = new IdempotentProducer(stream, "chaos", { onError: (error) => errors.push(error) });

  async function produce(numbers: readonly number[]): Promise<void> {
    for (const number of numbers) {
      producer.append(String(number));
      await Bun.sleep(BATCH_INTERVAL_MS);
    }
    await producer.flush();
    const [error] = errors.splice(0);
    if (error === undefined) return;
    await producer.restart();
    throw error;
  }

  const history = traffic.addHistory(NAME, { writes: "restarted", reader: "follower", pollMs: LONG_POLL_MS });
  traffic.repeat(() => history.writeBatch(BATCHES_IN_FLIGHT, produce));
  followStream(traffic, history);
}
