/** Waits for the heartbeats of a cluster's only node. */
import { eventually } from "../../support/eventually.ts";

/** Waits until a heartbeat has reported what is durable now. That takes two, because the next one may already be on its way. */
export async function untilDurableIsReported(readCounter: () => Promise<number>): Promise<void> {
  const before = await readCounter();
  await eventually("the node has sent two more heartbeats", async () => (await readCounter()) >= before + 2);
}
