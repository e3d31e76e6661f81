import { afterAll, beforeAll, expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../../src/metadata/commands/features.ts";
import { QUEUE_SETTING_LIST } from "../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";

// The tests declare an existing setting to be new.
const SETTING = QUEUE_SETTING_LIST.find(({ name }) => name === "outputTtlMs");
const { since } = SETTING;
beforeAll(() => {
  SETTING.since = COMMAND_VERSION;
});
afterAll(() => {
  SETTING.since = since;
});

const configure = (node, method, path, outputTtlMs) =>
  fetch(`${node.url}/_sys/queues/${path}`, { method, body: JSON.stringify({ outputTtlMs }) });

test.each([
  ["PUT", "new"],
  ["PUT", "existing?update=true"],
  ["PATCH", "existing"],
])("%s %s refuses a new setting while an older node is live", async (method, path) => {
  await using cluster = new PayloadCluster();
  await cluster.start(2, COMMAND_VERSION - 1);
  const node = await cluster.start(1);
  expect((await configure(node, "PUT", "existing", SETTING.default)).ok).toBe(true);

  const response = await configure(node, method, path, 600_000);
  expect(response.status).toBe(503);
  expect(await response.text()).toContain("the setting outputTtlMs cannot be used yet: node 2 runs an older version");
});
