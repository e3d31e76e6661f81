import { afterAll, beforeAll, expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import { SETTINGS } from "../../../src/wire/stream-settings.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

// The tests declare an existing setting to be new.
const SETTING = SETTINGS.find(({ name }) => name === "protected") as { since?: number };
beforeAll(() => {
  SETTING.since = COMMAND_VERSION;
});
afterAll(() => {
  delete SETTING.since;
});

const REFUSED = [503, expect.stringContaining("the setting protected cannot be used yet: node 2 runs an older version")];

const put = (url: string, headers = {}) => fetch(url, { method: "PUT", headers: { "pico-protected": "true", ...headers } });
const patch = (url: string, change: object) => fetch(`${url}/_streams/existing`, { method: "PATCH", body: JSON.stringify(change) });
const outcomeOf = async (response: Response) => [response.status, await response.text()];

const USES: Record<string, (url: string) => Promise<Response>> = {
  "a new stream": (url) => put(`${url}/stream`),
  "a new topic": (url) => put(`${url}/topic`, { "pico-partitions": "2" }),
  "a change": (url) => patch(url, { protected: true }),
};

test("a new setting is refused while an older node is live, unless it gets its default", async () => {
  await using cluster = new PayloadCluster();
  const older = await cluster.start(2, COMMAND_VERSION - 1);
  await older.create("/theirs");
  const node = await cluster.start(1);
  await node.create("/existing");
  for (const use of Object.values(USES)) expect(await outcomeOf(await use(node.url))).toEqual(REFUSED);
  expect(await outcomeOf(await put(`${node.url}/theirs`))).toEqual(REFUSED);
  expect((await patch(node.url, { protected: false, compactMinLagMs: 5 })).status).toBe(200);
  expect(node.core.metadata.view.commandVersion).toBeLessThan(COMMAND_VERSION);
});

test.each(Object.entries(USES))("%s with a new setting succeeds without older nodes", async (_, use) => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start(1);
  await node.create("/existing");
  expect((await use(node.url)).ok).toBe(true);
});
