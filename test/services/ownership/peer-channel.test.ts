import { expect, test } from "bun:test";
import { versionOf } from "../../../src/metadata/commands/features.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { PeerChannel } from "../../../src/services/ownership/peer-channel.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const TO = { kind: "elsewhere", address: "http://peer.example", node: { nodeId: 2, nodeEpoch: 1 } } as const;
const CURRENT = versionOf("peerMessageTypes");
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

test.each([
  ["in one format to a current node", CURRENT, framed('{"type":"poll","n":1}')],
  ["as an older node expects them", CURRENT - 1, '{"type":"poll","n":1}'],
])("messages are sent %s, and reach the handler of their type", async (_, commandVersion, pollBytes) => {
  const { sent, poll, segments } = loopback(commandVersion);
  expect([await poll(TO, { n: 1 }), await segments(TO, { n: 2 })]).toEqual([{ polled: 1 }, { served: 2 }]);
  expect(sent).toEqual([pollBytes, framed('{"type":"segments","n":2}')]);
});

test.each([
  ['{"type":"poll","n":1}', '{"polled":1}'],
  [framed('{"n":2}'), framed('{"served":2}')],
])("an older node's message %j gets a reply in its own form", async (message, reply) => {
  expect(textOf(await loopback(CURRENT).channel.serve(Buffer.from(message), signal))).toBe(reply);
});

test("a message of an unknown type is incompatible", async () => {
  const reply = loopback(CURRENT).channel.serve(Buffer.from(framed('{"type":"later"}')), signal);
  await expect(reply).rejects.toMatchObject({ code: "incompatible" });
});
