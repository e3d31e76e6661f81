import { test } from "bun:test";
import { checkStalledReaders, checkStalledSenders } from "../cluster/slow-clients.ts";

test(
  "2,000 sockets that stall for two minutes do not block other clients, and use bounded memory",
  () => checkStalledSenders(2000, 120_000),
  10 * 60_000,
);

test(
  "200 SSE readers that stall while 256 MiB are appended use bounded memory, and get every record when they resume",
  () => checkStalledReaders(200, 256, 20),
  20 * 60_000,
);
