/** Observes the order in which a fair queue delivers its jobs. */
import type { PicoQueue } from "../../src/client/index.ts";
import { eventually } from "./eventually.ts";

/** A fair queue reads its source in the background, and chooses only among the jobs that it has read. */
export function untilInView(queue: Pick<PicoQueue, "describe">, readyMin: number): Promise<void> {
  return eventually("the queue has read all its jobs", async () => {
    const { ready, outOfView } = await queue.describe();
    return ready >= readyMin && outOfView === 0;
  });
}

/** Receives one job at a time, and returns the text and the priority of each. */
export async function receiveInOrder(queue: Pick<PicoQueue, "receive">, count: number): Promise<string[]> {
  const received: string[] = [];
  while (received.length < count) {
    for (const message of await queue.receive({ waitMs: 1000 })) received.push(`${message.text()} ${message.priority}`);
  }
  return received;
}
