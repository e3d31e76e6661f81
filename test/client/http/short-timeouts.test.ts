import { expect, test } from "bun:test";
import { GroupRoutes } from "../../../src/client/group/routes.ts";
import { findReadyUnits } from "../../../src/client/group/wait-route.ts";
import { Transport } from "../../../src/client/http/transport.ts";
import { DurableStreamsClient, type Fetch, PicoClient } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { SourceAppender } from "../../../src/client/queue/sending/source-appender.ts";
import { SharedRoute } from "../../../src/client/sharing/shared-route.ts";
import { SSE_HEARTBEAT_MS } from "../../../src/domain/limits.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { HOLD_MS_MAX } from "../../../src/services/ownership/request-holds.ts";
import { TRANSFER_HOLD_MS } from "../../../src/services/ownership/view-router.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const STAMP = { id: "p", epoch: 0, seq: 0 };
const READ = { method: "GET", path: "/s", isRepeatable: true } as const;
const APPENDED = { "pico-start-seq": "0", "pico-next-seq": "1", "pico-producer-seq": "0" };

/** Clients of a node that is frozen, unless the test sets `respond`. */
class Scene {
  readonly clock = new ManualClock();
  /** The seconds after which the client abandoned each request. */
  readonly timeouts: number[] = [];
  readonly pico: PicoClient;
  readonly durable: DurableStreamsClient;
  readonly transport: Transport;
  respond = (): Promise<Response> => new Promise(() => {});

  constructor(ownOptions = {}) {
    const fetch: Fetch = (_url, { signal }) =>
      new Promise((resolve, reject) => {
        const startMs = this.clock.monotonicMs();
        signal.addEventListener("abort", () => {
          this.timeouts.push(Math.round((this.clock.monotonicMs() - startMs) / 1000));
          reject(signal.reason);
        });
        this.respond().then(resolve, reject);
      });
    const options = { url: "http://127.0.0.1:1", seams: { clock: this.clock, fetch }, ...ownOptions };
    this.pico = new PicoClient(options);
    this.durable = new DurableStreamsClient(options);
    this.transport = new Transport(options, picoError);
  }

  /** Returns the first three timeouts that the call runs into. */
  async timeoutsOf(call: Promise<unknown>, durationMs = 150_000): Promise<number[]> {
    call.catch(() => {});
    await this.clock.advance(0);
    await this.clock.advance(durationMs);
    return this.timeouts.splice(0).slice(0, 3);
  }
}

function sendJob({ transport }: Scene): Promise<unknown> {
  const appender = new SourceAppender(transport, "q", { source: "/q" });
  return transport.repeat(() => appender.attempt(STAMP, new Uint8Array(1), undefined), undefined);
}

function share({ transport }: Scene, producer?: typeof STAMP): Promise<unknown> {
  return new SharedRoute(transport, transport.base).send([{ path: "/s", records: [new Uint8Array(1)], producer }], undefined);
}

function commit({ transport }: Scene, claim: object | null): Promise<unknown> {
  return new GroupRoutes(transport, "g").commit([{ unit: "/s", position: 1 }], claim, undefined);
}

test.each<[string, number[], (scene: Scene) => Promise<unknown>]>([
  ["a read", [12, 24, 65], ({ pico }) => pico.stream("/s").read()],
  ["a long poll, and the read after it", [37, 12, 49], ({ pico }) => pico.stream("/s").read({ from: 0, wait: true })],
  ["the start of an event stream", [12, 24, 65], ({ transport }) => transport.repeat(() => transport.open(READ), undefined)],
  ["a wait for many streams", [37], ({ transport }) => findReadyUnits(transport, [], { waitMs: 25_000 })],
  ["a send", [12, 24, 65], sendJob],
  ["a producer's MiB", [16, 32, 65], ({ pico }) => pico.stream("/s").producer({ id: "p" }).append(new Uint8Array(MIB))],
  [
    "a Durable Streams producer",
    [12, 24, 65],
    ({ durable }) => durable.stream("/s", { contentType: "text/plain" }).append("a", { producer: STAMP }),
  ],
  ["a shared request of producers", [12], (scene) => share(scene, STAMP)],
  ["a shared request of plain appends", [65], (scene) => share(scene)],
  ["a member's commit", [12], (scene) => commit(scene, { memberId: "m", generation: 1 })],
  ["a change of a group's offsets", [65], (scene) => commit(scene, null)],
  ["a plain append", [65], ({ pico }) => pico.stream("/s").append("a")],
  ["a delete", [65, 65], ({ pico }) => pico.stream("/s").delete()],
  ["a change of settings", [65, 65], ({ pico }) => pico.queue("q").updateSettings({ attemptsMax: 2 })],
  ["a redrive", [65, 65], ({ pico }) => pico.queue("q").redrive()],
])("at a frozen node, %s is abandoned after %j s", async (_name, expected, call) => {
  const scene = new Scene();
  expect(await scene.timeoutsOf(call(scene))).toEqual(expected);
});

test.each([
  [{ timeoutMs: 40_000 }, [40, 40, 40]],
  [{ timeoutMs: 2000 }, [2, 2, 2]],
  [{ retry: { attemptsMax: 1 } }, [65]],
  [{ retry: { attemptsMax: 2 } }, [12, 65]],
  [{ retry: { totalMs: 10_000 } }, [12, 65]],
])("with %j, a send is abandoned after %j s", async (options, expected) => {
  const scene = new Scene(options);
  expect(await scene.timeoutsOf(sendJob(scene))).toEqual(expected);
});

test("a producer outlasts a node's hold, and keeps a longer timeout only while its link is slow", async () => {
  const scene = new Scene();
  const producer = scene.pico.stream("/s").producer({ id: "p" });
  const appendTaking = (durationMs: number, totalMs = durationMs) => {
    scene.respond = () => sleep(scene.clock, durationMs).then(() => new Response(null, { headers: APPENDED }));
    return scene.timeoutsOf(producer.append("a"), totalMs);
  };
  expect(await appendTaking(Math.max(HOLD_MS_MAX, TRANSFER_HOLD_MS) + 1000)).toEqual([]);
  expect(await appendTaking(60_000, 100_000)).toEqual([12, 24]);
  expect(await appendTaking(60_000)).toEqual([]);
  expect(await appendTaking(10)).toEqual([]);
  expect(await appendTaking(20_000, 40_000)).toEqual([12]);
  expect(producer.nextSeq).toBe(5);
});

test("a response that keeps arriving does not time out", async () => {
  const scene = new Scene();
  let chunksLeft = 10;
  const pull = async (controller: ReadableStreamDefaultController) => {
    await sleep(scene.clock, 10_000);
    controller.enqueue(new Uint8Array(16 * KIB));
    if (--chunksLeft === 0) controller.close();
  };
  scene.respond = async () => new Response(new ReadableStream({ pull }));
  const reading = scene.transport.request(READ);
  expect(await scene.timeoutsOf(reading)).toEqual([]);
  expect((await reading).body).toHaveLength(160 * KIB);
});

test("an event stream is abandoned 3 s after a comment was due", async () => {
  const scene = new Scene();
  scene.respond = async () => new Response(new ReadableStream());
  const events = await scene.transport.open(READ);
  expect(await scene.timeoutsOf(events.read())).toEqual([SSE_HEARTBEAT_MS / 1000 + 3]);
});
