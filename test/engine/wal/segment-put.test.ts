import { expect, test } from "bun:test";
import { POSTGRES_WAL_RETRY_MS_MAX, WAL_RETRY_MS_MAX } from "../../../src/engine/wal/limits.ts";
import { putSegment } from "../../../src/engine/wal/segment-put.ts";
import { PicoError } from "../../../src/lib/errors.ts";

test.each([
  ["postgres", "storage_failed", POSTGRES_WAL_RETRY_MS_MAX],
  ["postgres", "storage_full", WAL_RETRY_MS_MAX],
  ["object", "storage_failed", WAL_RETRY_MS_MAX],
])("a WAL of the kind %s that fails with %s is tried at least every %d ms", async (kind, code, longestMs) => {
  const pauses = [];
  const schedule = (delayMs, run) => {
    pauses.push(delayMs);
    queueMicrotask(run);
    return { cancel() {} };
  };
  const create = async () => {
    if (pauses.length < 20) throw new PicoError(code, "the write failed");
    return "created";
  };
  const options = {
    store: { kind, create },
    registration: { nodeId: 1, nodeEpoch: 1 },
    clock: { schedule },
    random: { fraction: () => 1 },
    signal: new AbortController().signal,
    onRetry: () => {},
    whenNext: Promise.resolve(),
  };
  expect(await putSegment(options, 1, new Uint8Array(1))).toBe("ours");
  expect(Math.max(...pauses)).toBe(longestMs);
});
