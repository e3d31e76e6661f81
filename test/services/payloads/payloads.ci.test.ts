/** Reserving, uploading, appending and reading payloads over HTTP. */
import { describe, expect, test } from "bun:test";
import { BATCH_PAYLOADS_MAX, PAYLOAD_BYTES_MAX, PAYLOAD_TRANSFERS_MAX } from "../../../src/domain/limits.ts";
import { decodePicoBinaryPage } from "../../../src/wire/pico-binary-batch.ts";
import { codeOf } from "../../support/code-of.ts";
import { digestOf } from "../../support/payload-bytes.ts";
import { HOUR_MS, outcomeOf, PayloadCluster } from "./payload-cluster.ts";

const PRODUCER = { "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
const SHAPES = [
  ["a stream", {}],
  ["a partitioned topic", { "pico-partitions": "4" }],
  ["an elastic topic", { "pico-segments": "2..8" }],
] as const;

/** Makes the store take uploads from clients, and accept any bytes without reporting a checksum. The URL is the key. */
function ignoreChecksums({ store }: PayloadCluster): void {
  Object.assign(store, { presigner: { upload: async (key: string) => ({ url: key, headers: {} }) } });
}

describe.each(SHAPES)("%s", (_, shape) => {
  async function setUp(cluster: PayloadCluster) {
    const node = await cluster.start();
    await node.create("/s", shape);
    return node;
  }

  test("takes payloads by header and in a batch, and serves them after a crash and an upload", async () => {
    await using cluster = new PayloadCluster();
    const node = await setUp(cluster);
    expect(await outcomeOf(node.append("/s", await node.prepare("/s", "first"), { "pico-key": "k" }))).toBe("200");
    const headers = [{ name: "h", value: "v" }];
    const batch = [
      { key: "k", body: "inline" },
      { key: "k", headers, payload: await node.prepare("/s", "") },
    ];
    expect(await outcomeOf(node.appendBatch("/s", batch))).toBe("200");
    const records = await node.records("/s");
    expect(records).toMatchObject([
      { key: "k", payload: { size: 5, sha256: digestOf(Buffer.from("first")).sha256, contentType: "text/plain" } },
      { body: "inline" },
      { headers, payload: { size: 0 } },
    ]);
    expect(records[1]).not.toHaveProperty("payload");
    const restarted = await cluster.start();
    expect(await restarted.records("/s")).toEqual(records);
    expect(await restarted.contents("/s")).toEqual(["first", ""]);
  });

  test("rejects a whole batch by name if one ticket is forged, foreign, expired or without an upload", async () => {
    await using cluster = new PayloadCluster();
    const node = await setUp(cluster);
    await node.create("/other");
    const others = ["a", "b", "c", "d", "e"].map((key) => ({ key, body: key }));
    const send = (payload: string) => outcomeOf(node.appendBatch("/s", [...others, { key: "k", payload }]));
    const good = await node.prepare("/s", "good");
    const foreign = await node.prepare("/other", "foreign");
    expect(await send(`${good.slice(0, good.lastIndexOf("."))}${foreign.slice(foreign.lastIndexOf("."))}`)).toBe("403 invalid_ticket");
    expect(await outcomeOf(node.append("/s", "nonsense"))).toBe("403 invalid_ticket");
    expect(await send(foreign)).toBe("403 foreign_ticket");
    expect(await send((await node.reserve("/s", "never")).ticket)).toBe("409 payload_missing");
    await cluster.skip(HOUR_MS);
    expect(await send(good)).toBe("403 expired_ticket");
    expect(await node.records("/s")).toEqual([]);
  });

  test("hashes the upload if the store ignores the signed checksum", async () => {
    await using cluster = new PayloadCluster();
    ignoreChecksums(cluster);
    const node = await setUp(cluster);
    const send = async (uploaded: string) => {
      const { ticket, upload } = await node.reserve("/s", "right");
      await cluster.store.create(upload.url, Buffer.from(uploaded));
      return outcomeOf(node.append("/s", ticket));
    };
    expect(await send("wrong")).toBe("422 payload_mismatch");
    expect(await send("too long")).toBe("422 payload_mismatch");
    expect(await node.records("/s")).toEqual([]);
    expect(await send("right")).toBe("200");
    expect(node.core.payloads.stats.hashedBytes).toBe(10);
  });

  test("recognizes a producer's retry after the ticket has expired", async () => {
    await using cluster = new PayloadCluster();
    const node = await setUp(cluster);
    const ticket = await node.prepare("/s", "once");
    expect(await outcomeOf(node.append("/s", ticket, PRODUCER))).toBe("200");
    await cluster.skip(5 * HOUR_MS);
    expect(await outcomeOf(node.append("/s", ticket, PRODUCER))).toBe("200");
    expect(await outcomeOf(node.append("/s", ticket, { ...PRODUCER, "pico-producer-seq": "1" }))).toBe("403 expired_ticket");
    expect(await node.contents("/s")).toEqual(["once"]);
  });

  test("rejects a ticket that expires while its upload is being checked", async () => {
    await using cluster = new PayloadCluster();
    ignoreChecksums(cluster);
    const node = await setUp(cluster);
    const { ticket, upload } = await node.reserve("/s", "slow");
    await cluster.store.create(upload.url, Buffer.from("slow"));
    cluster.store.onRead = (key) => (key === upload.url ? cluster.skip(HOUR_MS) : undefined);
    expect(await outcomeOf(node.append("/s", ticket))).toBe("403 expired_ticket");
    expect(await node.records("/s")).toEqual([]);
  });

  test("rejects the ticket of a deleted namesake", async () => {
    await using cluster = new PayloadCluster();
    const node = await setUp(cluster);
    const ticket = await node.prepare("/s", "old");
    await cluster.during(node.delete("/s"));
    await node.create("/s", shape);
    expect(await outcomeOf(node.append("/s", ticket))).toBe("403 foreign_ticket");
  });

  test("never takes a copied claim check or record for a reference", async () => {
    await using cluster = new PayloadCluster();
    const node = await setUp(cluster);
    await node.store("/s", "k");
    const [read] = await node.records("/s");
    await fetch(`${node.url}/s`, { method: "POST", headers: { "pico-key": "k" }, body: read?.body ?? "" });
    const headers = Array.from({ length: 256 }, () => ({ name: "pico-payload", value: "x" }));
    for (const forged of [{ isReference: true }, { ticket: "x" }]) {
      expect(await outcomeOf(node.appendBatch("/s", [{ ...read, ...forged }]))).toBe("400 bad_request");
    }
    expect(await outcomeOf(node.appendBatch("/s", [{ ...read, headers }]))).toBe("200");
    const restarted = await cluster.start();
    const records = await restarted.records("/s");
    expect(records.map(({ body }) => body)).toEqual([read?.body, read?.body, read?.body]);
    expect(records.map(({ payload }) => payload !== undefined)).toEqual([true, false, false]);
  });
});

test("a topic's references and rejections cross between nodes", async () => {
  await using cluster = new PayloadCluster();
  const [first, second] = [await cluster.start(1), await cluster.start(2)];
  await first.create("/t", { "pico-partitions": "4" });
  await cluster.clock.advance(2000);
  const { view } = first.core.metadata;
  expect(new Set([...view.streams()].map(({ owner }) => owner?.nodeId)).size).toBe(2);
  const keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
  const records = await Promise.all(keys.map(async (key) => ({ key, payload: await second.prepare("/t", key) })));
  const missing = { key: "a", payload: (await first.reserve("/t", "never")).ticket };
  expect(await outcomeOf(first.appendBatch("/t", [...records, missing]))).toBe("409 payload_missing");
  expect(await outcomeOf(first.appendBatch("/t", records))).toBe("200");
  expect((await second.contents("/t")).sort()).toEqual(keys);
});

test("readers that know nothing of payloads get the claim check as the body", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  await node.create("/s", { "content-type": "application/json" });
  await node.append("/s", await node.prepare("/s", "large"));
  const [record] = await node.records("/s");
  const claimCheck = { payload: record?.payload };
  expect(claimCheck.payload?.size).toBe(5);
  expect(JSON.parse(record?.body ?? "")).toEqual(claimCheck);
  expect(await (await fetch(`${node.url}/s?format=raw`)).json()).toEqual(claimCheck);
  expect(await (await fetch(`${node.durableStreamsUrl}/s?offset=-1`)).json()).toEqual([claimCheck]);
  const [binary] = decodePicoBinaryPage(await (await fetch(`${node.url}/s?format=binary`)).bytes());
  expect(JSON.parse(new TextDecoder().decode(binary?.body ?? undefined))).toEqual(claimCheck);
});

describe("a reservation", () => {
  const valid = { stream: "/s", size: 1, sha256: "0".repeat(64) };

  test("names what is wrong with its request", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.create("/closed", { "pico-closed": "true" });
    const cases: readonly (readonly [object, number, string])[] = [
      [{ stream: "/absent" }, 404, "there is no stream /absent"],
      [{ stream: "/closed" }, 409, "/closed is closed"],
      [{ stream: "s" }, 400, "does not begin with a slash"],
      [{ size: -1 }, 400, "size must be the number of bytes; it is -1"],
      [{ size: PAYLOAD_BYTES_MAX + 1 }, 400, `the limit is ${PAYLOAD_BYTES_MAX}`],
      [{ sha256: "abc" }, 400, "sha256 must be 64 hex digits"],
      [{ contentType: "a/b\r\nc: d" }, 400, "contentType must be a media type"],
      [{ content_type: "a/b" }, 400, "unknown member"],
    ];
    for (const [change, status, message] of cases) {
      const response = await node.requestReservation({ ...valid, ...change });
      expect([response.status, await response.text()]).toEqual([status, expect.stringContaining(message)]);
    }
  });

  test("costs one command per stream and hour", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    const types: string[] = [];
    node.core.metadata.onApplied((commands) => types.push(...commands.map(({ type }) => type)));
    await node.store("/s", "a", "b", "c");
    expect(types).toEqual(["note_payloads"]);
  });
});

describe("an upload through the node", () => {
  test("is rejected by name unless it is the first, with the reserved bytes and a valid ticket", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    const [reserved, other] = [await node.reserve("/s", "right"), await node.reserve("/s", "right")];
    const withHeaders = (headers: Record<string, string>) => ({ ...reserved, upload: { ...reserved.upload, headers } });
    expect(await outcomeOf(node.upload(reserved, "wrong"))).toBe("422 payload_mismatch");
    expect(await outcomeOf(node.upload(reserved, "too long"))).toBe("422 payload_mismatch");
    expect(await outcomeOf(node.upload(withHeaders({}), "right"))).toBe("403 invalid_ticket");
    expect(await outcomeOf(node.upload(withHeaders(other.upload.headers), "right"))).toBe("403 invalid_ticket");
    expect(await cluster.stored()).toEqual([]);
    expect(await outcomeOf(node.upload(reserved, "right"))).toBe("200");
    expect(await outcomeOf(node.upload(reserved, "right"))).toBe("412 payload_exists");
    await cluster.skip(HOUR_MS);
    expect(await outcomeOf(node.upload(other, "right"))).toBe("403 expired_ticket");
    expect(await cluster.stored()).toEqual(["right"]);
  });
});

test("an append rejects a ticket with a body, in a create, on the other listener and above the limit per batch", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  await node.create("/s");
  const payload = await node.prepare("/s", "x");
  const headers = { "pico-payload": payload };
  const responses = [
    fetch(`${node.url}/s`, { method: "POST", headers, body: "both" }),
    node.appendBatch("/s", [{ payload, body: "both" }]),
    node.appendBatch("/s", new Array(BATCH_PAYLOADS_MAX + 1).fill({ payload })),
    fetch(`${node.url}/new`, { method: "PUT", headers }),
    fetch(`${node.url}/new`, { method: "PUT", headers: { ...headers, "pico-partitions": "2" } }),
    fetch(`${node.durableStreamsUrl}/s`, { method: "POST", headers }),
  ];
  for (const response of await Promise.all(responses)) {
    expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(/payload/i)]);
  }
  expect(await node.records("/s")).toEqual([]);
});

describe("a download through the node", () => {
  test("is an attachment, supports ranges, and ends with its stream", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "0123456789");
    const url = node.url + (await node.records("/s"))[0]?.payload?.url;
    const { headers } = await fetch(url, { method: "HEAD" });
    expect(Object.fromEntries(headers)).toMatchObject({
      "content-length": "10",
      "content-type": "text/plain",
      "content-disposition": "attachment",
    });
    const get = async (range: string) => {
      const response = await fetch(url, { headers: { range } });
      return [response.status, response.headers.get("content-range"), await response.text()];
    };
    expect(await get("bytes=2-4")).toEqual([206, "bytes 2-4/10", "234"]);
    expect(await get("bytes=7-")).toEqual([206, "bytes 7-9/10", "789"]);
    expect(await get("bytes=-2")).toEqual([206, "bytes 8-9/10", "89"]);
    expect(await get("bytes=10-")).toEqual([416, "bytes */10", ""]);
    expect(await get("bytes=0-1,4-5")).toEqual([200, null, "0123456789"]);
    expect(await outcomeOf(fetch(`${node.url}/_sys/payloads/1/other`))).toBe("404 not_found");
    await node.delete("/s");
    expect(await outcomeOf(fetch(url))).toBe("404 not_found");
  });

  test("is rejected at the limit of transfers, until one ends", async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "x");
    const [key = ""] = await cluster.payloadKeys();
    const payload = await node.core.payloads.locate(key.slice("c/payloads/".length));
    const open = async () => payload.open({ start: 0, end: 1 }, new AbortController().signal);
    const streams = await Promise.all(Array.from({ length: PAYLOAD_TRANSFERS_MAX }, open));
    expect(await codeOf(open)).toBe("unavailable");
    await streams[0]?.cancel();
    expect(await node.contents("/s")).toEqual(["x"]);
    expect(await node.contents("/s")).toEqual(["x"]);
  });
});

test("a reservation is refused if the store cannot take the payload in one object", async () => {
  await using cluster = new PayloadCluster();
  Object.assign(cluster.store, { objectBytesMax: 100 });
  const node = await cluster.start();
  await node.create("/s");
  const reserve = (size: number) => outcomeOf(node.requestReservation({ stream: "/s", size, sha256: "0".repeat(64) }));
  expect([await reserve(100), await reserve(101)]).toEqual(["201", "400 bad_request"]);
});
