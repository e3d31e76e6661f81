/** Payloads: one call each way. */
import { type PayloadProgress, type PayloadReference, PicoClient, type PicoRecord } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError, take } from "../client-suite.ts";

const BYTES = Uint8Array.from({ length: 300_000 }, (_, at) => (at * 7 + (at >> 8)) % 256);
const HELLO = new TextEncoder().encode("hello");
const HELLO_DIGEST = { size: 5, sha256: "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824" };

function payloadOf(record: PicoRecord | undefined): PayloadReference {
  if (record === undefined || record.payload === null) throw new Error("the record has no payload");
  return record.payload;
}

function isSame(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && left.every((byte, at) => byte === right[at]);
}

export const payloadCases: readonly ClientCase[] = [
  {
    name: "a payload goes up from a Blob, bytes or a stream, and comes down as any of them",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      const seen: PayloadProgress[] = [];
      const options = {
        key: "k",
        headers: [{ name: "h", value: "v" }],
        onProgress: (progress: PayloadProgress) => void seen.push(progress),
      };
      equal((await stream.appendPayload(new Blob([BYTES], { type: "video/mp4" }), options)).start, 0, "start");
      await stream.appendPayload(BYTES);
      await stream.appendPayload(new Blob([BYTES]).stream());
      await stream.appendPayload(new Blob([HELLO]).stream(), { digest: HELLO_DIGEST });
      await stream.appendPayload(new Uint8Array(0), { close: true });
      equal([seen[0]?.phase, seen.at(-1)], ["hash", { phase: "upload", doneBytes: BYTES.length, totalBytes: BYTES.length }], "progress");
      const records = await all(stream.records());
      equal([records[0]?.key, records[0]?.headers], [Uint8Array.of(0x6b), [{ name: "h", value: Uint8Array.of(0x76) }]], "key and headers");
      const blob = await pico.payload(payloadOf(records[0])).blob();
      equal([blob.type, isSame(new Uint8Array(await blob.arrayBuffer()), BYTES)], ["video/mp4", true], "blob");
      equal(isSame(await pico.payload(payloadOf(records[1])).bytes(), BYTES), true, "bytes");
      const streamed = await new Response(pico.payload(payloadOf(records[2])).stream()).arrayBuffer();
      equal(isSame(new Uint8Array(streamed), BYTES), true, "stream");
      equal(await pico.payload(payloadOf(records[3])).bytes(), HELLO, "known digest");
      equal((await pico.payload(payloadOf(records[4])).bytes()).length, 0, "empty");
    },
  },
  {
    name: "every kind of read tells a payload from a copy of its claim check",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 2 });
      const { parts } = await topic.appendPayload(HELLO, { key: "k", producer: { id: "p", epoch: 0, seq: 0 } });
      await topic.append({ key: "k", body: (await topic.read()).records[0]?.body ?? null });
      const partition = topic.partition(parts[0]?.segment ?? -1);
      const reads = [
        await all(topic.records({ live: "off" })),
        await take(topic.records({ live: "sse" }), 2),
        (await partition.read({ from: 0, wait: true })).records,
        (await all(pico.group(name.replaceAll("/", "-")).consume([name], { live: "off" }))).flatMap(({ records }) => records),
      ];
      for (const records of reads)
        equal(
          records.map(({ payload }) => payload?.size ?? null),
          [5, null],
          "sizes",
        );
    },
  },
  {
    name: "a payload that differs from its digest or its record fails with payload_mismatch",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await expectError(stream.appendPayload(HELLO), "not_found");
      await stream.create();
      await expectError(stream.appendPayload(HELLO.toReversed(), { digest: HELLO_DIGEST }), "payload_mismatch");
      await expectError(stream.appendPayload(HELLO.subarray(1), { digest: HELLO_DIGEST }), "payload_mismatch");
      equal((await stream.head()).tail, 0, "tail");
      await stream.appendPayload(HELLO);
      const payload = payloadOf((await stream.read()).records[0]);
      for (const change of [{ sha256: "0".repeat(64) }, { size: 4 }, { size: 6 }]) {
        await expectError(pico.payload({ ...payload, ...change }).bytes(), "payload_mismatch");
      }
      await expectError(
        Promise.resolve().then(() => pico.payload({ ...payload, url: "/_sys/payloads/../../other" })),
        "bad_request",
      );
      await stream.delete();
      await expectError(pico.payload(payload).bytes(), "not_found");
    },
  },
  {
    name: "an upload whose response is lost is retried, and a download that is cut continues",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create();
      const counts = new Map<string, number>();
      const { url } = await proxy("pico", ({ method, target }) => {
        if (!target.startsWith("/_sys/payloads/")) return PASS;
        counts.set(method, (counts.get(method) ?? 0) + 1);
        if (counts.get(method) !== 1) return PASS;
        return method === "PUT" ? { kind: "lose-answer" } : { kind: "cut", bodyBytes: 100_000 };
      });
      const client = new PicoClient({ url });
      await client.stream(name).appendPayload(BYTES);
      const { records } = await client.stream(name).read();
      equal(isSame(await client.payload(payloadOf(records[0])).bytes(), BYTES), true, "bytes");
      equal([records.length, counts.get("PUT"), counts.get("GET")], [1, 2, 2], "records, uploads and downloads");
    },
  },
];
