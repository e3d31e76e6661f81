import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { checkPorts } from "../../../src/node/ops/doctor/ports.ts";
import { startSqsNode } from "../../api/sqs/support/sqs-node.ts";

const read = (environment: Environment) => readServeSettings(new FlagValues(new Map(), environment), "/home/me");

test("the SQS listener is off unless it has an address", () => {
  expect(read({}).sqs).toBeUndefined();
  expect(read({ PICO_SQS_LISTEN: "0.0.0.0:9324", PICO_AUTH: "required" }).sqs).toEqual({ listen: { host: "0.0.0.0", port: 9324 } });
});

test.each([
  ["0.0.0.0:9324", "--insecure-allow-remote"],
  ["127.0.0.1:4437", "--sqs-listen and --listen are both"],
  ["9324x", "PICO_SQS_LISTEN"],
])("the SQS address %s is rejected", (address, message) => {
  expect(() => read({ PICO_SQS_LISTEN: address })).toThrow(message);
});

test("pico doctor tells a node on the SQS port from another program", async () => {
  await using node = await startSqsNode();
  const levelAt = async (url: string) => {
    const settings = { ...read({ PICO_SQS_LISTEN: new URL(url).host }), pico: null, durableStreams: null, admin: null, kafka: null };
    return (await Array.fromAsync(checkPorts(settings, true))).map(({ level }) => level);
  };
  expect([await levelAt(node.sqs ?? ""), await levelAt(node.admin)]).toEqual([["ok"], ["fail"]]);
});
