/**
 * The benchmark's TypeScript worker: `bun worker.ts URL`. `workers.ts` describes its input and output, and `worker.py` does the same in
 * Python.
 */
import { PicoClient } from "../../../src/client/index.ts";
import type { DrainRequest } from "./workers.ts";

const [url = ""] = process.argv.slice(2);
const client = new PicoClient({ url });
for await (const line of console) console.log(JSON.stringify(await drain(JSON.parse(line))));

async function drain({ queues, slots, jobCount, firstTimed, lastTimed }: DrainRequest): Promise<number> {
  const stopping = new AbortController();
  let handledCount = 0;
  let firstAtMs = 0;
  let lastAtMs = 0;
  const handle = (): void => {
    handledCount += 1;
    if (handledCount === firstTimed) firstAtMs = performance.now();
    if (handledCount === lastTimed) lastAtMs = performance.now();
    if (handledCount === jobCount) stopping.abort();
  };
  await client.work(queues, handle, { concurrency: slots, signal: stopping.signal });
  return lastAtMs - firstAtMs;
}
