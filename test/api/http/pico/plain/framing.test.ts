/** Which appends must wait until the owner of their stream is upgraded. */
import { expect, test } from "bun:test";
import type { Route } from "../../../../../src/services/ownership/router.ts";
import { fakeService } from "../../../../support/fake-service.ts";
import { listenTo } from "../../../../support/test-listener.ts";
import { JSON_TYPE, LINES_TYPE, post } from "./requests.ts";

const OLDER_OWNER: Route = { kind: "elsewhere", address: "http://127.0.0.1:1", node: { nodeId: 2, nodeEpoch: 1 }, olderVersion: 17 };
const JSON_STREAM = { mime: "application/json", expectsObjects: false, isCompacted: false };
const LINES_STREAM = { ...JSON_STREAM, mime: "application/x-ndjson" };

// The listener has no forwarder, so a request that may go to the owner is redirected.
test.each([
  ["lines for a stream of JSON", JSON_STREAM, "", LINES_TYPE, 503],
  ["an array that is split", JSON_STREAM, "?split=true", JSON_TYPE, 503],
  ["a value with a key field", JSON_STREAM, "?keyField=id", JSON_TYPE, 503],
  ["lines for a stream of lines with typed columns", { ...LINES_STREAM, expectsObjects: true }, "", LINES_TYPE, 503],
  ["lines for a stream of lines", LINES_STREAM, "", LINES_TYPE, 307],
  ["lines with one key", JSON_STREAM, "", { ...LINES_TYPE, "pico-key": "k" }, 307],
  ["one value", JSON_STREAM, "", JSON_TYPE, 307],
])("an owner of the previous release gets no append that it would store differently: %s", async (_, target, query, headers, status) => {
  const listeners = listenTo(fakeService("streams"), {
    router: { route: () => OLDER_OWNER, isLost: () => false },
    appendTargets: () => target,
  });
  try {
    expect((await post(`${listeners.pico}/logs${query}`, '{"id":1}', headers)).status).toBe(status);
  } finally {
    await listeners.stop();
  }
});
