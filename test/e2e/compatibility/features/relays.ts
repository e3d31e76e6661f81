/** The records of a relay. The client writes them, and a later client must be able to continue the run and replay it. */
import { expect } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { appendBatch, call, create } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";

const TTL_SECONDS = 86_400;

/** A run, and a second one that continues it. */
const RECORDS = [
  { key: "start", body: '"first"' },
  { body: '{"word":"one"}' },
  { key: "alive", body: "null" },
  { key: "end", body: '"done"' },
  { key: "continue", body: '"second"' },
  { body: '{"word":"twö"}' },
  { key: "end", body: '"done"' },
];

export const relays: Feature = {
  async write({ pico }, name) {
    await create(`${pico}/${name}`, { "content-type": "application/json", "pico-ttl": String(TTL_SECONDS) });
    await appendBatch(`${pico}/${name}`, RECORDS);
  },

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}`);
  },

  async resume({ pico }, name) {
    const relay = new PicoClient({ url: pico }).relay(`/${name}`, { ttlSeconds: TTL_SECONDS });
    // By the client's clock, a run on this node has ended years ago, and is not replayed. So it is resumed before it ends.
    const resumed = Promise.withResolvers<void>();
    async function* produce(): AsyncGenerator<object> {
      await resumed.promise;
      yield { word: "three" };
    }
    const started = await relay.start(produce, { continues: true });
    const replay = await relay.resume().finally(resumed.resolve);
    const [text] = await Promise.all([replay.text(), started.text()]);
    expect(text.match(/(?<=^data: ).*/gm)).toEqual(['{"word":"one"}', '{"word":"twö"}', '{"word":"three"}', "[DONE]"]);
  },
};

/** A chat's run, which names the message before it. It was stopped, and has confirmed that. */
const STOPPED_RECORDS = [
  { key: "start", body: '"first"', headers: [{ name: "after", value: '"question"' }] },
  { body: '{"type":"start","messageId":"answer"}' },
  { key: "end", body: '"stopped"' },
  { key: "end", body: '"confirmed"' },
];

export const stoppedChats: Feature = {
  async write({ pico }, name) {
    await create(`${pico}/${name}`, { "content-type": "application/json", "pico-ttl": String(TTL_SECONDS) });
    await appendBatch(`${pico}/${name}`, STOPPED_RECORDS);
  },

  read: relays.read,

  async resume({ pico }, name) {
    const relay = new PicoClient({ url: pico }).relay(`/${name}`, { ttlSeconds: TTL_SECONDS });
    const text = await (await relay.resume({ unfinished: "question" })).text();
    expect(text).toContain('data: {"type":"start","messageId":"answer"}');
    expect(text).not.toContain("confirmed");
  },
};
