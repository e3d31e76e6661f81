/** Fills a queue with small results, and checks a sample of them later. */
import type { PicoQueue } from "../../src/client/index.ts";

const JOBS_PER_SEND = 1000;
const BACKLOG_MAX = 10_000;
const WORKER_SLOTS = 1000;

export interface SampledJob {
  readonly id: number;
  readonly ref: string;
}

export interface FillOptions {
  readonly count: number;
  readonly sampleCount: number;
  /** Gets the number of jobs sent so far. It may throw to end the fill. */
  readonly onProgress?: (sentCount: number) => void;
}

/** Runs jobs whose results nobody waits for. Once all are acknowledged, it returns evenly spaced ones, including the first and the last. */
export async function storeResults(queue: PicoQueue<number>, { count, sampleCount, onProgress }: FillOptions): Promise<SampledJob[]> {
  const spacing = Math.ceil(count / sampleCount);
  const samples: SampledJob[] = [];
  const stopping = new AbortController();
  let handledCount = 0;
  const handle = (message: { json(): number }): object => {
    handledCount += 1;
    return resultOf(message.json());
  };
  const working = queue.work(handle, { concurrency: WORKER_SLOTS, signal: stopping.signal });
  const untilHandled = async (wantedCount: number, sentCount: number): Promise<void> => {
    onProgress?.(sentCount);
    while (handledCount < wantedCount) {
      await Bun.sleep(5);
      onProgress?.(sentCount);
    }
  };
  const send = async (id: number): Promise<void> => {
    const ref = await queue.send(id, { output: true });
    if (id % spacing === 0 || id === count - 1) samples.push({ id, ref });
  };
  const sendAll = async (): Promise<void> => {
    for (let sentCount = 0; sentCount < count; sentCount += JOBS_PER_SEND) {
      await untilHandled(sentCount - BACKLOG_MAX, sentCount);
      await Promise.all(Array.from({ length: Math.min(JOBS_PER_SEND, count - sentCount) }, (_, index) => send(sentCount + index)));
    }
    await untilHandled(count, count);
  };
  await Promise.all([working, sendAll().finally(() => stopping.abort())]);
  return samples;
}

/** Reads one result with a request of its own, and throws unless it is the right one. */
export async function checkResult(queue: PicoQueue<number>, { id, ref }: SampledJob): Promise<void> {
  const result = await queue.job(ref).result({ signal: AbortSignal.timeout(120_000) });
  if (!Bun.deepEquals(result, resultOf(id))) throw new Error(`job ${id} has the result ${JSON.stringify(result)}`);
}

function resultOf(id: number): object {
  return { id, file: `invoices/${id}.pdf` };
}
