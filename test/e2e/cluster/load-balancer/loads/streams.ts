/** Appends to plain streams, with live readers and single reads. */
import { type Fetch, PicoClient } from "../../../../../src/client/index.ts";
import { MANY_APPENDS_PATH } from "../../../../../src/wire/many-streams.ts";
import type { Traffic } from "../traffic.ts";
import { followStream, KEEP_ALIVE_MS, LONG_POLL_MS, readAgainAtTheEnd } from "./reading.ts";

const SHARING_STREAM_COUNT = 6;
const READ_INTERVAL_MS = 200;

/** Each append is a request of its own. */
export async function plainAppends(traffic: Traffic): Promise<void> {
  const { url, token } = traffic.entrance;
  const stream = new PicoClient({ url, token, shareAppends: false }).stream("/plain");
  await stream.create();
  const history = traffic.addHistory(stream.name, { writes: "plain", reader: "follower", pollMs: LONG_POLL_MS });
  traffic.repeat(() => history.write((number) => stream.append(String(number))));
  followStream(traffic, history);
}

/** Every second stream has a producer, so a shared request has entries that may be retried and entries that may not. */
export async function sharedAppends(traffic: Traffic): Promise<void> {
  let sharedCount = 0;
  const countingFetch: Fetch = (url, init) => {
    const isProbe = init.body?.length === 1;
    if (url.endsWith(MANY_APPENDS_PATH) && !isProbe) sharedCount += 1;
    return fetch(url, init);
  };
  const { url, token } = traffic.entrance;
  const client = new PicoClient({ url, token, seams: { fetch: countingFetch } });
  for (let index = 0; index < SHARING_STREAM_COUNT; index++) {
    const hasProducer = index % 2 === 0;
    const stream = client.stream(`/shared/${hasProducer ? "producer" : "plain"}-${index}`);
    await stream.create();
    const target = hasProducer ? stream.producer({ id: "chaos" }) : stream;
    const history = traffic.addHistory(stream.name, {
      writes: hasProducer ? "retried" : "plain",
      reader: "follower",
      pollMs: KEEP_ALIVE_MS,
    });
    traffic.repeat(() => history.write((number) => target.append(String(number))));
    followStream(traffic, history, "sse");
  }
  traffic.atTheEnd(async () => {
    console.log(`${sharedCount} requests were shared by appends`);
    if (sharedCount === 0) throw new Error("no appends have shared a request, so that path was not tested");
  });
}

/** A reader that asks for one page at a time, and never waits at the server. */
export async function singleReads(traffic: Traffic): Promise<void> {
  const stream = traffic.client.stream("/pages");
  await stream.create();
  const producer = stream.producer({ id: "chaos" });
  const history = traffic.addHistory(stream.name, { writes: "retried", reader: "follower", pollMs: 0 });
  traffic.repeat(() => history.write((number) => producer.append(String(number))));
  traffic.inBackground(`the reader of ${stream.name}`, async (signal) => {
    for (let from = 0; !signal.aborted; ) {
      const page = await stream.read({ from, signal });
      for (const record of page.records) history.deliver(Number(record.text()), String(record.seq));
      from = page.next;
      await Bun.sleep(READ_INTERVAL_MS);
    }
  });
  readAgainAtTheEnd(traffic, history);
}
