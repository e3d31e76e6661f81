/** The clients that `own-node.ts` measures. In each language, one client writes and reads both a stream and a queue. */
import { PicoClient } from "../../../src/client/index.ts";
import { PythonClient } from "../../../test/e2e/cluster/load-balancer/loads/python-client.ts";
import { awaitDeliveries, type MeasuredClient } from "./probe.ts";

const RECORDS = "from append to reader";
const JOBS = "from send to handler";

interface Names {
  readonly stream: string;
  readonly queue: string;
}

/** The names of the streams and queues begin with `prefix`. The clients stop when `stack` is disposed. */
export async function startOwnClients(url: string, prefix: string, stack: AsyncDisposableStack): Promise<MeasuredClient[]> {
  const pico = new PicoClient({ url });
  const create = async (language: string): Promise<Names> => {
    const names = { stream: `/${prefix}-${language}`, queue: `${prefix}-${language}-jobs` };
    await pico.stream(names.stream).create();
    await pico.queue(names.queue).create();
    return names;
  };
  return [...startTypeScript(pico, await create("typescript"), stack), ...(await startPython(url, await create("python"), stack))];
}

function startTypeScript(pico: PicoClient, names: Names, stack: AsyncDisposableStack): MeasuredClient[] {
  const stream = pico.stream(names.stream);
  const producer = stream.producer({ id: "probe" });
  const queue = pico.queue<number>(names.queue);
  const records = awaitDeliveries(`TypeScript, ${RECORDS}`, (id) => producer.append(String(id)));
  const jobs = awaitDeliveries(`TypeScript, ${JOBS}`, (id) => queue.send(id));
  const stopping = new AbortController();
  const { signal } = stopping;
  const follow = async (): Promise<void> => {
    for await (const record of stream.records({ signal })) records.deliver(Number(record.text()));
  };
  const readers = Promise.all([follow(), queue.work((job) => jobs.deliver(job.json()), { signal, onError: () => {} })]);
  const ended = readers.catch((error: unknown) => {
    if (!signal.aborted) throw error;
  });
  stack.defer(async () => {
    stopping.abort();
    await ended;
  });
  return [records, jobs];
}

async function startPython(url: string, names: Names, stack: AsyncDisposableStack): Promise<MeasuredClient[]> {
  const python = stack.use(await PythonClient.start({ url, names }));
  const records = awaitDeliveries(`Python, ${RECORDS}`, (id) => python.write("stream", id));
  const jobs = awaitDeliveries(`Python, ${JOBS}`, (id) => python.write("queue", id));
  python.onDelivered("stream", records.deliver);
  python.onDelivered("queue", jobs.deliver);
  return [records, jobs];
}
