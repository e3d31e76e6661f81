import { expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { PeerChannel } from "../../../src/services/ownership/peer-channel.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const TO = { kind: "elsewhere", address: "http://peer.example", node: { nodeId: 2, nodeEpoch: 1 } } as const;
const { signal } = new AbortController();

const framed = (json: string): string => `\x01${String.fromCharCode(json.length)}${json}`;
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

/** A channel that receives its own messages, which it sends as to a node of `commandVersion`. */
function loopback(commandVersion: number) {
  const sent: string[] = [];
  const send = (_to: unknown, message: Uint8Array) => {
    sent.push(textOf(message));
    return channel.serve(message, signal);
  };
  const view = { registration: () => ({ commandVersion }) as RegistrationEntry };
  const channel = new PeerChannel({
    clock: new ManualClock(),
    view,
    router: { isLost: () => false },
    transport: { send },
    stopping: signal,
  });
  const poll = channel.define("poll", async ({ n }: { n: number }) => ({ polled: n }));
  const segments = channel.define("segments", async ({ n }: { n: number }) => ({ served: n }));
  return { channel, sent, poll, segments };
}

test("messages reach the handler of their type", async () => {
  const { sent, poll, segments } = loopback(COMMAND_VERSION - 1);
  expect([await poll(TO, { n: 1 }), await segments(TO, { n: 2 })]).toEqual([{ polled: 1 }, { served: 2 }]);
  expect(sent).toEqual([framed('{"type":"poll","n":1}'), framed('{"type":"segments","n":2}')]);
});

test("a message with `since` is sent only to a node of that version", async () => {
  const sendNew = (channel: PeerChannel) => channel.define("new", async () => ({ isServed: true }), { since: COMMAND_VERSION })(TO, {});
  expect(await sendNew(loopback(COMMAND_VERSION).channel)).toEqual({ isServed: true });
  const older = loopback(COMMAND_VERSION - 1);
  await expect(sendNew(older.channel)).rejects.toMatchObject({
    code: "unavailable",
    message: 'the call "new" cannot be used yet: node 2 runs an older version; upgrade it first',
  });
  expect(older.sent).toEqual([]);
});

test("a message of an unknown type is incompatible", async () => {
  const reply = loopback(COMMAND_VERSION).channel.serve(Buffer.from(framed('{"type":"later"}')), signal);
  await expect(reply).rejects.toMatchObject({ code: "incompatible" });
});
