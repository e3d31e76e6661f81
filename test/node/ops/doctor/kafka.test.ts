import { expect, test } from "bun:test";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../../src/cli/server/serve-settings.ts";
import { checkPorts } from "../../../../src/node/ops/doctor/ports.ts";

test("a Kafka port in use fails the check only if the node could not take another", async () => {
  using occupant = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const settings = { ...readServeSettings(new FlagValues(new Map(), {}), "/home/me"), pico: null, durableStreams: null, admin: null };
  const check = async (isPortOptional: boolean, isRunning: boolean | null) => {
    const kafka = { listen: { host: "127.0.0.1", port: occupant.port }, isPortOptional, advertised: null, createsTopics: true };
    return (await Array.fromAsync(checkPorts({ ...settings, kafka }, isRunning))).map(({ level, detail }) => `${level} ${detail}`).join();
  };
  expect(await check(true, false)).toMatch(/^ok .*will take a free port/);
  expect(await check(false, true)).toMatch(/^ok .*a node is running/);
  expect(await check(false, null)).toMatch(/^warn /);
  expect(await check(false, false)).toMatch(/^fail .*--kafka-listen$/);
});
