/** Appends, a live reader, sends and a worker in the Python client. `python_client.py` makes the calls. */
import { join } from "node:path";
import { PythonProcess } from "../../../../support/python-process.ts";
import { pythonWithSources } from "../../../python/environments.ts";
import type { Traffic } from "../traffic.ts";
import { LONG_POLL_MS, readAgainAtTheEnd, WORKER_POLL_MS } from "./reading.ts";

const STREAM = "/python";
const QUEUE = "python-jobs";

type Target = "stream" | "queue";
type PythonEvent = { readonly target: Target } & (
  | { readonly event: "written" }
  | { readonly event: "failed"; readonly error: string; readonly isOutcomeUnknown: boolean }
  | { readonly event: "delivered"; readonly number: number; readonly place: string }
);

export async function python(traffic: Traffic): Promise<void> {
  const interpreter = await pythonWithSources("load-balancer");
  await traffic.client.stream(STREAM).create();
  await traffic.client.queue(QUEUE).create();
  const histories = {
    stream: traffic.addHistory(STREAM, { writes: "retried", reader: "follower", pollMs: LONG_POLL_MS }),
    queue: traffic.addHistory(QUEUE, { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS }),
  };
  const writes = new Map<Target, PromiseWithResolvers<void>>();

  function onEvent(event: PythonEvent): void {
    if (event.event === "delivered") histories[event.target].deliver(event.number, event.place);
    else if (event.event === "written") writes.get(event.target)?.resolve();
    else writes.get(event.target)?.reject(Object.assign(new Error(event.error), { isOutcomeUnknown: event.isOutcomeUnknown }));
  }

  const program = new PythonProcess(
    [...interpreter, join(import.meta.dir, "python_client.py"), traffic.entrance.url, STREAM, QUEUE],
    onEvent,
  );
  traffic.inBackground("the Python client", async (signal) => {
    signal.addEventListener("abort", () => program.child.kill("SIGKILL"));
    const status = await program.ended;
    for (const pending of writes.values()) pending.reject(new Error("the Python client has exited"));
    return status;
  });

  async function write(target: Target, number: number): Promise<void> {
    if (program.hasExited) throw new Error("the Python client has exited");
    const outcome = Promise.withResolvers<void>();
    writes.set(target, outcome);
    await Promise.all([program.writeLine(`${target} ${number}`), outcome.promise]);
  }

  for (const target of ["stream", "queue"] as const) traffic.repeat(() => histories[target].write((number) => write(target, number)));
  readAgainAtTheEnd(traffic, histories.stream);
}
