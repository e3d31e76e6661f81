/** Jobs whose senders wait for their results. Those are kept for the default TTL of a day, so some are read again at the end. */
import type { QueueMessage } from "../../../src/client/index.ts";
import { atRate, inBackground, type LoadContext, MINUTE_MS, makeNumbered, type Numbered, numberOf } from "../load.ts";
import { checkAllSucceeded, HandledJobs, reportFailedCalls } from "./workers.ts";

const BATCHES_PER_SECOND = 2;
const BATCH_JOBS = 50;
const JOB_BYTES = 100;
const CONCURRENCY = 100;
const RESULT_MS_MAX = 5 * MINUTE_MS;

const isReadAgain = (number: number): boolean => number % 97 === 0;

export async function results(context: LoadContext): Promise<string> {
  const queue = context.site.client.queue<Numbered>("reports");
  await queue.create();
  const handled = new HandledJobs(context);
  const keptRefs = new Map<number, string>();
  let sentCount = 0;

  function runJob(message: QueueMessage<Numbered>): Numbered {
    const body = message.json();
    handled.add(numberOf(body));
    return body;
  }

  async function checkResult(number: number, ref: string): Promise<void> {
    const found = numberOf(await queue.job(ref).result({ signal: AbortSignal.timeout(RESULT_MS_MAX) }));
    if (found !== number) throw new Error(`job ${number} has the result of job ${found}`);
  }

  async function sendAndWait(number: number): Promise<void> {
    const ref = await queue.send(makeNumbered(number, JOB_BYTES), { output: true });
    sentCount += 1;
    if (isReadAgain(number)) keptRefs.set(number, ref);
    await checkResult(number, ref);
  }

  const options = { concurrency: CONCURRENCY, onError: reportFailedCalls(context) };
  await using _worker = inBackground(context, (signal) => queue.work(runJob, { ...options, signal }));
  await atRate(BATCHES_PER_SECOND, context, async (batch) => {
    await Promise.all(Array.from({ length: BATCH_JOBS }, (_, at) => sendAndWait(batch * BATCH_JOBS + at).catch(context.reportProblem)));
  });
  await checkAllSucceeded([queue], sentCount);
  await Promise.all([...keptRefs].map(([number, ref]) => checkResult(number, ref)));
  return handled.judge(`${sentCount} results, of which ${keptRefs.size} were read again at the end`);
}
