/** Compressed request bodies, on the node that serves them and through one that forwards them. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { constants, gzipSync, zstdCompressSync } from "node:zlib";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { PicoClient } from "../../../../src/client/pico-client.ts";
import { ByteWriter, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../../src/wire/header-names.ts";
import { MANY_APPENDS_VERSION, writeAppendEntry } from "../../../../src/wire/many-streams.ts";
import { encodePicoNewRecord } from "../../../../src/wire/pico-binary-batch.ts";
import { eventually } from "../../../support/eventually.ts";
import { listenTo } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";
import { createStream } from "../../kafka/data/requests.ts";
import { startKafkaCluster } from "../../kafka/support/nodes.ts";

setDefaultTimeout(120_000);

const COMPRESS = { gzip: gzipSync, zstd: zstdCompressSync };
/** Too large to be decoded at once, or to be read in one call. */
const LARGE = randomBytes(200 * KIB).toString("hex");

let cluster: Awaited<ReturnType<typeof startKafkaCluster>>;
/** Of the second node, which forwards to the first. */
let url: string;

beforeAll(async () => {
  cluster = await startKafkaCluster({ routing: "proxy", requestBytesMax: MIB });
  url = cluster.second.http.pico;
});

afterAll(() => cluster[Symbol.asyncDispose]());

async function textsOf(name: string): Promise<string[]> {
  const records = await Array.fromAsync(new PicoClient({ url }).topic(`/${name}`).records({ live: "off" }));
  return records.map((record) => record.text());
}

describe.each(["gzip", "zstd"] as const)("%s", (encoding) => {
  const compress = COMPRESS[encoding];
  const send = (to: string, body: Uint8Array | ReadableStream, headers: Record<string, string> = {}, method = "POST") =>
    fetch(to, { method, body: body as BodyInit, headers: { "content-encoding": encoding, ...headers } });

  test.each([1, 2])("appends store the decoded bytes, with %d partitions", async (partitions) => {
    const name = `${encoding}-${partitions}`;
    await createStream(cluster.first, name, { "pico-partitions": String(partitions) });
    const key = { "pico-key": "k" };
    await send(`${cluster.first.http.pico}/${name}`, compress("direct"), key);
    await send(`${url}/${name}`, compress(LARGE), key);
    await send(`${url}/${name}`, new Blob([compress("two "), compress("parts")]).stream(), key);
    await send(`${url}/${name}`, compress('{"records":[{"key":"k","body":"batch"}]}'), { "content-type": PICO_JSON_BATCH_TYPE });
    expect(await textsOf(name)).toEqual(["direct", LARGE, "two parts", "batch"]);
  });

  test("a create, a shared append, a job and Durable Streams take it too", async () => {
    const name = `${encoding}-routes`;
    const json = { "content-type": "application/json" };
    await send(`${cluster.first.http.pico}/${name}`, compress("1"), json, "PUT");
    await send(`${cluster.second.http.durableStreams}/${name}`, compress("[2,3]"), json);
    const entries = new ByteWriter();
    entries.u8(MANY_APPENDS_VERSION);
    writeAppendEntry(entries, `/${name}`, [encodePicoNewRecord({ key: null, headers: [], body: utf8Encoder.encode("4") })], {});
    await send(`${url}/_sys/append`, compress(entries.written()));
    await new PicoClient({ url }).queue(name).create({ source: `/${name}` });
    await send(`${url}/_sys/queues/${name}/messages`, compress('{"body":"5"}'), json);
    expect(await textsOf(name)).toEqual(["1", "2", "3", "4", "5"]);
  });

  test("a JSON route stops decoding at its own limit", async () => {
    const name = `${encoding}-settings`;
    await createStream(cluster.first, name);
    const sizeBytes = MIB - 1;
    const response = await send(`${cluster.first.http.pico}/_streams/${name}`, compress("{}".padEnd(sizeBytes)), {}, "PATCH");
    const text = await response.text();
    expect(response.status).toBe(413);
    expect(Number(/has (\d+) bytes/.exec(text)?.[1])).toBeLessThan(sizeBytes);
    expect(text).not.toContain("--max-request-size");
  });

  test("a body that is cut short, is not compressed, has more data or expands too far stores nothing", async () => {
    const name = `${encoding}-refused`;
    await createStream(cluster.first, name);
    const wholes = [compress("small"), compress(LARGE)];
    const broken = wholes.flatMap((whole) => [
      whole.subarray(0, -1),
      whole.subarray(0, whole.length / 2),
      ...[1, 2, 3, 4, 8].map((length) => Buffer.concat([whole, whole.subarray(0, length)])),
      Buffer.concat([whole, Buffer.from("\0more")]),
    ]);
    for (const body of [...broken, Buffer.from("plain text")]) {
      const response = await send(`${url}/${name}`, body);
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(`is not valid ${encoding}`)]);
    }
    const huge = Buffer.concat(Array(256).fill(compress(Buffer.alloc(2 * MIB))));
    for (const body of [huge, compress(Buffer.alloc(MIB + 1))]) {
      const response = await send(`${url}/${name}`, body);
      expect([response.status, await response.text()]).toEqual([413, expect.stringContaining("its decoded size")]);
    }
    expect(await textsOf(name)).toEqual([]);
    expect((await send(`${url}/${name}`, compress(Buffer.alloc(MIB)))).status).toBe(200);
  });

  test("the decoded bytes count against the memory budget, and are released", async () => {
    const node = await new TestNode().start(1);
    await node.create("/s");
    const bodies = new RequestBodies(MIB, { bytesInFlightMax: 500 * KIB });
    const listeners = listenTo(node.streams, { bodies });
    try {
      expect((await send(`${listeners.pico}/s`, compress(Buffer.alloc(501 * KIB)))).status).toBe(503);
      expect((await send(`${listeners.pico}/s`, compress(LARGE))).status).toBe(200);
      await eventually(() => bodies.bytesInFlight === 0);
    } finally {
      await listeners.stop();
    }
  });
});

test.each(["br", "deflate", "gzip, gzip"])("the encoding %s gets 415 on both listeners", async (encoding) => {
  await fetch(`${cluster.first.http.pico}/other`, { method: "PUT" });
  for (const base of [url, cluster.second.http.durableStreams]) {
    const response = await fetch(`${base}/other`, { method: "POST", body: "a", headers: { "content-encoding": encoding } });
    expect([response.status, response.headers.get("accept-encoding")]).toEqual([415, "gzip, zstd"]);
    expect(await response.text()).toContain("gzip or zstd");
  }
});

test("a zstd frame that needs a large window is refused with the remedy", async () => {
  await createStream(cluster.first, "window");
  const params = { [constants.ZSTD_c_contentSizeFlag]: 0 };
  const frame = zstdCompressSync("a", { params });
  // The sixth byte has the window's exponent above 10.
  frame[5] = 17 << 3;
  const response = await fetch(`${url}/window`, { method: "POST", body: frame, headers: { "content-encoding": "zstd" } });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("at most 8 MiB")]);
});
