/**
 * Every feature goes on at another node. The nodes are real, and the client's own becomes unreachable for it. That node owns no stream, so
 * no test waits for a failover.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { globalSeams, globalUpload } from "../../../src/client/core/environment.ts";
import { DurableStreamsClient, PicoClient } from "../../../src/client/index.ts";
import { FakeProcess } from "../../cli/fake-process.ts";
import { freePorts } from "../../e2e/cluster/node-process.ts";
import { ROOT, settingsIn } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";

const TEST_MS_MAX = 60_000;

let folder: TemporaryFolder;
let owner: MemoryNode;
let edge: MemoryNode;
let atOwner: PicoClient;
let unworkedRef: string;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  // With no slots anywhere, the balancer leaves each stream on the node that created it.
  owner = await MemoryNode.start({ ...settingsIn(folder.path, 1), slots: 0 });
  edge = await MemoryNode.start({ ...settingsIn(folder.path, 2), slots: 0 });
  atOwner = new PicoClient({ url: owner.pico, token: ROOT });
  await atOwner.stream("/idle").create();
  for (const name of ["idle", "also-idle", "unworked"]) await atOwner.queue(name).create();
  unworkedRef = await atOwner.queue("unworked").send("job", { output: true });
}, TEST_MS_MAX);

afterAll(async () => {
  await Promise.all([owner, edge].map((node) => node[Symbol.asyncDispose]()));
  await folder[Symbol.asyncDispose]();
}, TEST_MS_MAX);

/** Returns the options of a client whose node at `url` responds once, and then refuses connections. */
function dyingAfterOneResponse(url: string) {
  let hasResponded = false;
  const reach = (target: string): void => {
    if (!target.startsWith(`${url}/`)) return;
    if (hasResponded) throw new Error("fetch failed", { cause: { code: "ECONNREFUSED" } });
    hasResponded = true;
  };
  const fetch: typeof globalSeams.fetch = async (target, init) => {
    reach(target);
    return globalSeams.fetch(target, init);
  };
  const upload: typeof globalUpload = async (target, init) => {
    reach(target);
    return globalUpload(target, init);
  };
  return { url, token: ROOT, seams: { fetch, upload } };
}

async function clientOfDeadNode(): Promise<PicoClient> {
  const client = new PicoClient(dyingAfterOneResponse(edge.pico));
  await client.identity();
  return client;
}

const FEATURES: Record<string, (client: PicoClient, name: string) => Promise<unknown>> = {
  async "plain appends that share a request"(client, name) {
    const acks = await Promise.all(["a", "b", "c"].map((body) => client.stream(name).append(body)));
    expect(acks.map(({ start }) => start).sort()).toEqual([1, 2, 3]);
  },
  async "a stream's producer"(client, name) {
    await client.stream(name).producer({ id: "p", epoch: 0 }).append("a");
    expect((await atOwner.stream(name).read()).records).toHaveLength(2);
  },
  async "a topic's producer"(client, name) {
    await client.topic(name).producer({ id: "p" }).append("a");
    expect((await atOwner.stream(name).read()).records).toHaveLength(2);
  },
  async "a long poll"(client, name) {
    expect((await client.stream(name).records({ live: "long-poll" }).next()).value?.text()).toBe("first");
  },
  async "an event stream"(client, name) {
    const records = client.stream(name).records({ live: "sse" });
    expect((await records.next()).value?.text()).toBe("first");
    await records.return();
  },
  async "a group"(client, name) {
    const texts: string[] = [];
    for await (const batch of client.group("readers").consume(name, { live: "off" })) {
      for await (const record of batch) texts.push(record.text());
    }
    expect(texts).toEqual(["first"]);
  },
  async "a worker and a result"(client) {
    const queue = client.queue("jobs");
    const ref = await atOwner
      .queue("jobs")
      .ensure()
      .then(() => atOwner.queue("jobs").send("job", { output: true }));
    const [result] = await Promise.all([queue.job(ref).result(), queue.work(() => "done", { untilEmpty: true })]);
    expect(result).toBe("done");
  },
  async "a relay"(client, name) {
    const response = await client.relay(`${name}/run`).start(async function* () {
      yield { text: "hello" };
    });
    expect(await response.text()).toContain("hello");
  },
};

test.each(Object.entries(FEATURES))(
  "%s",
  async (feature, use) => {
    const name = `/${feature.replaceAll(/\W/g, "-")}`;
    await atOwner.stream(name).create({ body: "first" });
    await use(await clientOfDeadNode(), name);
  },
  TEST_MS_MAX,
);

/** Each waits for something that never comes. */
const FIRST_WAITS: Record<string, (client: PicoClient, signal: AbortSignal) => Promise<unknown>> = {
  "a worker": (client, signal) => client.queue("idle").work(() => {}, { signal }),
  "a worker of several queues": (client, signal) => client.work(["idle", "also-idle"], () => {}, { signal }),
  "a receive": (client, signal) => client.queue("idle").receive({ waitMs: 20_000, signal }),
  "a result": (client, signal) => client.queue("unworked").job(unworkedRef).result({ signal }),
  "a read": (client, signal) => client.stream("/idle").read({ from: 0, wait: true, signal }),
  "a long poll": (client, signal) => client.stream("/idle").records({ live: "long-poll", signal }).next(),
  "an event stream": (client, signal) => client.stream("/idle").records({ live: "sse", signal }).next(),
};

test.each(Object.entries(FIRST_WAITS))(
  "a new client learns the nodes from the owner before %s has waited",
  async (_name, wait) => {
    const stopping = new AbortController();
    const firstResponse = Promise.withResolvers<Response>();
    const fetch: typeof globalSeams.fetch = async (target, init) => {
      const response = await globalSeams.fetch(target, init);
      firstResponse.resolve(response);
      return response;
    };
    const waiting = wait(new PicoClient({ url: owner.pico, token: ROOT, seams: { fetch } }), stopping.signal);
    // A wait that runs to its end takes 20 s or more.
    const response = await Promise.race([firstResponse.promise, Bun.sleep(15_000)]);
    stopping.abort();
    await Promise.allSettled([waiting]);
    expect(response?.headers.get("pico-nodes")).toContain(edge.pico);
  },
  TEST_MS_MAX,
);

test("a payload is uploaded to another node than the one that has reserved it", async () => {
  await atOwner.stream("/videos").create();
  const client = new PicoClient(dyingAfterOneResponse(edge.pico));
  expect(await client.stream("/videos").appendPayload(new Blob(["video"]))).toMatchObject({ start: 0 });
});

test("a client of Durable Streams goes on at a listener of its protocol", async () => {
  await atOwner.stream("/durable").create({ contentType: "text/plain" });
  const stream = new DurableStreamsClient(dyingAfterOneResponse(edge.durableStreams)).stream("/durable");
  await stream.head();
  await stream.append("a", { contentType: "text/plain" });
  expect((await atOwner.stream("/durable").read()).records).toHaveLength(1);
});

test("a command starts while one of its endpoints is down", async () => {
  await atOwner.stream("/listed").create({ contentType: "text/plain" });
  const environment = { PICO_TOKEN: ROOT, PICO_ENDPOINT: `http://127.0.0.1:${(await freePorts()).pico},${edge.pico}` };
  for (let count = 0; count < 5; count++) {
    const self = new FakeProcess({ environment, input: "line\n" });
    expect([await runProgram(["append", "/listed"], self), self.errorText]).toEqual([0, `start=${count} next=${count + 1}\n`]);
  }
  expect((await atOwner.stream("/listed").read()).records).toHaveLength(5);
});

test(
  "a command that follows a stream outlives its node",
  async () => {
    await atOwner.stream("/followed").create({ contentType: "text/plain", body: "before" });
    const self = new FakeProcess({ environment: { PICO_TOKEN: ROOT } });
    let following: Promise<number>;
    {
      await using leaving = await MemoryNode.start({ ...settingsIn(folder.path, 3), slots: 0 });
      following = runProgram(["read", "/followed", "--follow", "--endpoint", leaving.pico], self);
      await eventually(() => self.outputText.includes("before"));
    }
    await atOwner.stream("/followed").append("after", { close: true });
    expect(await following).toBe(0);
    expect(self.outputText).toContain("after");
  },
  TEST_MS_MAX,
);
