/** A relay on each runtime's own streams and timers. `test/client/relay` has its rules. */
import { PicoClient } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import type { ClientCase } from "../client-suite.ts";

/** A relay's own timeout is a few seconds, which a busy machine can exceed. */
const TIMEOUT_MS = 60_000;

async function eventsOf(response: Response): Promise<string[]> {
  return Array.from((await response.text()).matchAll(/^data: (.*)$/gm), ([, data]) => data ?? "");
}

export const relayCases: readonly ClientCase[] = [
  {
    name: "relay: a run outlives its first response and a killed node, and each reader gets each value once",
    async run({ ownServer, name }) {
      const server = await ownServer();
      const retry = { attemptsMax: 10_000, totalMs: 600_000, pauseMsMax: 200 };
      const relay = new PicoClient({ url: server.picoUrl, timeoutMs: TIMEOUT_MS, retry }).relay(name);
      let isResumed = false;
      const first = await relay.start(async function* () {
        yield 1;
        await eventually(() => isResumed);
        yield 2;
        await server.kill();
        yield 3;
        await server.revive();
        yield 4;
      });
      await first.body?.cancel();
      const responses = [await relay.resume(), await relay.resume()];
      isResumed = true;
      for (const events of await Promise.all(responses.map(eventsOf))) equal(events, ["1", "2", "3", "4", "[DONE]"], "the events");
    },
  },
  {
    name: "relay: a stop ends the response, and aborts a source that is a ReadableStream",
    async run({ server, name }) {
      const pico = new PicoClient({ url: server.picoUrl, timeoutMs: TIMEOUT_MS });
      let running = Promise.resolve();
      const produce = (signal: AbortSignal) =>
        new ReadableStream({ start: (controller) => signal.addEventListener("abort", () => controller.close()) });
      const response = await pico.relay(name).start(produce, { waitUntil: (run) => (running = run) });
      equal(await pico.relay(name).stop(), true, "the first stop");
      equal(await eventsOf(response), ['{"type":"finish","finishReason":"interrupted"}', "[DONE]"], "the events");
      await running;
      equal(await pico.relay(name).stop(), false, "the second stop");
    },
  },
];
