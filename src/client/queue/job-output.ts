/** Runs the handler of a job that has output. One request is in flight at a time, and the reports that arrive meanwhile share the next. */
import { utf8Decoder } from "../../lib/bytes.ts";
import { MIB } from "../../lib/limits.ts";
import { encodeJson } from "../core/json-input.ts";
import { errorText, errorWithoutStack } from "./error-text.ts";
import { QueueMessage } from "./message.ts";
import type { QueueRoutes } from "./routes.ts";
import type { QueueHandler } from "./work-options.ts";

const BATCH_REPORTS = 1000;

export async function runWithOutput(
  routes: QueueRoutes,
  message: QueueMessage,
  handler: QueueHandler,
  onError: (error: Error) => void,
): Promise<void> {
  let [seq, batchBytes, lastProblem] = [0, 0, ""];
  let batch: unknown[] = [];
  let written: Promise<unknown> = Promise.resolve();
  const fail = (cause: unknown): void => {
    const problem = `the job goes on, but its output cannot be written: ${errorText(cause)}`;
    if (problem !== lastProblem) onError(errorWithoutStack(problem, { cause }));
    lastProblem = problem;
  };
  const write = async (content: { progress?: unknown[]; result?: unknown }): Promise<unknown> => {
    if (content.progress === batch) batch = [];
    const body = { receipt: message.receipt, seq: seq++, ...content };
    // The request's own encoding would turn a `Map` or `NaN` into something else.
    if ("result" in content) encodeJson(content.result);
    const { status } = await routes.repeat("POST", `/messages/${message.ref}/output`, undefined, body, 0);
    if (status === "stale") QueueMessage.abort(message, errorWithoutStack("the job was cancelled, or its lease was lost"));
    return status;
  };
  const add = async (value: unknown): Promise<void> => {
    const bytes = encodeJson(value);
    if (batch.length % BATCH_REPORTS === 0 || batchBytes + bytes.length > MIB) {
      const progress: unknown[] = [];
      [batch, batchBytes] = [progress, 0];
      written = written.then(() => write({ progress })).catch(fail);
    }
    // A copy, because the handler may change the value before it is sent.
    batch.push(JSON.parse(utf8Decoder.decode(bytes)));
    batchBytes += bytes.length;
    await written;
  };
  message.report = (value) => add(value).catch(fail);
  const status = await write({}).catch(fail);
  if (status === "finished") return;
  if (status === "stale") throw message.signal.reason;
  const result = await (async () => handler(message))().finally(() => written);
  // The handler may have returned early, and an acknowledgement would leave the job without a result.
  if (QueueMessage.isInterrupted(message)) throw message.signal.reason;
  await write({ result: result ?? null }).catch(fail);
}
