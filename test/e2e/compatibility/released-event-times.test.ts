/** A node of the floor release would drop an event time, so no node accepts one while such a node is live. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../src/wire/header-names.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { fetchWithRetry, startServer, THIS_CHECKOUT } from "./checkout.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

const NOON_MS = Date.UTC(2024, 2, 1, 12);
const BATCH = { "content-type": PICO_JSON_BATCH_TYPE };
const TIMED_BATCH = JSON.stringify({ records: [{ key: "k", body: "timed", event_time: NOON_MS }] });

test.skipIf(!isReleaseThere())(
  "an append with an event time is refused until the older node has left",
  async () => {
    using release = await extractRelease(FLOOR_COMMIT);
    await using folder = await makeTemporaryFolder();
    const stores = ["--meta-url", `sqlite:${join(folder.path, "meta.db")}`, "--storage", `1@file://${join(folder.path, "objects")}`];
    const flagsOf = (nodeId: number) => [
      "--node-id",
      String(nodeId),
      "--routing",
      "proxy",
      "--wal",
      `2@file://${folder.path}/wal-${nodeId}`,
      ...stores,
      ...ANY_PORTS,
    ];
    await using older = await startServer(release.checkout, flagsOf(1));
    await fetchWithRetry(`${older.pico}/stream`, { method: "PUT" });
    await fetchWithRetry(`${older.pico}/topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
    await using newer = await startServer(THIS_CHECKOUT, flagsOf(2));
    const names = ["/stream", "/topic"];

    for (const name of names) {
      const url = `${newer.pico}${name}`;
      const untimed = await fetchWithRetry(url, { method: "POST", body: '{"records":[{"key":"k","body":"untimed"}]}', headers: BATCH });
      expect(untimed.status).toBe(200);
      const timedRequests: RequestInit[] = [
        { body: "timed", headers: { "pico-event-time": String(NOON_MS) } },
        { body: TIMED_BATCH, headers: BATCH },
        { body: Bun.gzipSync(TIMED_BATCH), headers: { ...BATCH, "content-encoding": "gzip" } },
      ];
      for (const request of timedRequests) {
        const response = await fetch(url, { method: "POST", ...request });
        expect([response.status, await response.text()]).toEqual([503, expect.stringContaining("node 1 runs an older version")]);
      }
      expect((await fetch(`${url}?key=k`, { method: "POST", body: "keyed" })).status).toBe(400);
    }
    const direct = new PicoClient({ url: older.pico });
    const record = { key: "k", body: "timed", eventTimeMs: NOON_MS };
    await expect(direct.stream("/stream").append(record)).rejects.toMatchObject({ code: "bad_request", isOutcomeUnknown: false });
    await expect(direct.topic("/topic").append(record)).rejects.toMatchObject({ code: "bad_request", isOutcomeUnknown: false });

    await older.stop("SIGTERM");
    for (const name of names) {
      await fetchWithRetry(`${newer.pico}${name}`, { method: "POST", body: TIMED_BATCH, headers: BATCH });
      const records = await Array.fromAsync(new PicoClient({ url: newer.pico }).topic(name).records({ live: "off" }));
      expect(records.map(({ eventTimeMs }) => eventTimeMs)).toEqual([undefined, NOON_MS]);
    }
  },
  300_000,
);
