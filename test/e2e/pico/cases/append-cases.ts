/** Append, match, close and trim, and appends of binary batches. */
import { equal, isTrue, matches, rejected, status } from "../expect.ts";
import type { CaseList } from "../suite.ts";

const TEXT = { "content-type": "text/plain" };
const JSON_BATCH = { "content-type": "application/vnd.picomq.batch+json" };
const BINARY_BATCH = { "content-type": "application/vnd.picomq.batch" };

/** A hand-encoded batch of two records: one with a key, a header and a text body, and one with only a binary body. */
const ENCODED_BATCH = Uint8Array.fromHex(
  "0100000002" + "000000026b31" + "00000001000000017400000002" + "6162" + "000000026869" + "ffffffff00000000" + "00000002ff00",
);

export const appendCases: CaseList = [
  {
    topics: ["append"],
    name: "a body is one record whatever its type, and the response has its sequence and timestamp",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (const [index, type] of ["text/plain", "application/json", "", "image/png"].entries()) {
        const response = await pico.post(name, "[1,2]", { "content-type": type });
        status(response, 200);
        equal(response.text, "", "body");
        equal(response.headers.get("pico-start-seq"), String(index), "Pico-Start-Seq");
        equal(response.headers.get("pico-next-seq"), String(index + 1), "Pico-Next-Seq");
        matches(response.headers.get("pico-timestamp"), /^\d{13}$/, "Pico-Timestamp");
      }
      equal(
        (await pico.records(name)).map(({ body }) => body),
        Array(4).fill("[1,2]"),
        "bodies",
      );
    },
  },
  {
    topics: ["append"],
    name: "every byte value survives a round trip",
    async run({ pico, newName }) {
      const name = newName();
      const body = Uint8Array.from({ length: 256 }, (_, i) => i);
      await pico.put(name);
      await pico.post(name, body);
      equal((await pico.get(`${name}?format=raw`)).bytes, body, "bytes");
    },
  },
  {
    topics: ["append"],
    name: "Pico-Key sets the key of a single record, and may be empty",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      await pico.rawRequest("POST", name, { "pico-key": "k1" }, "a");
      await pico.rawRequest("POST", name, { "pico-key": "" }, "b");
      await pico.rawRequest("POST", name, {}, "c");
      equal(
        (await pico.records(name)).map(({ key }) => key),
        ["k1", "", undefined],
        "keys",
      );
    },
  },
  {
    topics: ["append"],
    name: "an empty body without Pico-Closed is 400",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      rejected(await pico.post(name, ""), 400, "bad_request");
      rejected(await pico.post(name, "", { "pico-closed": "yes" }), 400, "bad_request", "a value that is not true");
    },
  },
  {
    topics: ["append"],
    name: "a JSON batch preserves text, base64, keys, null bodies, and the order and repeats of headers",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const headers = [
        { name: "t", value: "ab" },
        { name: "t", value_b64: "/w==" },
        { name: "n", value: null },
      ];
      const records = [{ key: "k1", headers, body: "hi" }, { body_b64: "/wA=" }, { body: null }, { key: "", body: "" }];
      const response = await pico.post(name, JSON.stringify({ records, ignored: 1 }), JSON_BATCH);
      status(response, 200);
      equal(response.headers.get("pico-start-seq"), "0", "Pico-Start-Seq");
      equal(response.headers.get("pico-next-seq"), "4", "Pico-Next-Seq");
      const timestamp = Number(response.headers.get("pico-timestamp"));
      equal(
        await pico.records(name),
        [
          { seq: 0, timestamp, key: "k1", headers, body: "hi" },
          { seq: 1, timestamp, body_b64: "/wA=" },
          { seq: 2, timestamp, body: null },
          { seq: 3, timestamp, key: "", body: "" },
        ],
        "records",
      );
    },
  },
  {
    topics: ["append"],
    name: "an invalid JSON batch is 400 and writes nothing, not even its valid records",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (const batch of [
        "{",
        "[]",
        "{}",
        '{"records":[]}',
        '{"records":{}}',
        '{"records":[{"body":"good"},1]}',
        '{"records":[{"body":"good"},{"body":1}]}',
        '{"records":[{"body_b64":"/w"}]}',
        '{"records":[{"headers":[{"value":"x"}]}]}',
      ]) {
        rejected(await pico.post(name, batch, JSON_BATCH), 400, "bad_request", batch);
      }
      const response = await pico.post(name, '{"records":[{"headers":{"t":"ab"}}]}', JSON_BATCH);
      rejected(response, 400, "bad_request", "headers as an object");
      matches((response.json() as { message: string }).message, /\[\{"name":/, "the list form in the message");
      equal((await pico.head(name)).headers.get("pico-next-seq"), "0", "tail");
    },
  },
  {
    topics: ["append", "binary batches"],
    name: "10,000 records and 256 headers are allowed; one more is 400 and names the limit",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const batch = (count: number) => JSON.stringify({ records: Array(count).fill({ body: "x" }) });
      equal((await pico.post(name, batch(10_000), JSON_BATCH)).headers.get("pico-next-seq"), "10000", "10,000 records");
      const response = await pico.post(name, batch(10_001), JSON_BATCH);
      rejected(response, 400, "bad_request", "10,001 records");
      matches(response.text, /10000/, "message");
      const headers = (count: number) => JSON.stringify({ records: [{ headers: Array(count).fill({ name: "n" }), body: "x" }] });
      status(await pico.post(name, headers(256), JSON_BATCH), 200, "256 headers");
      rejected(await pico.post(name, headers(257), JSON_BATCH), 400, "bad_request", "257 headers");
    },
  },
  {
    topics: ["append"],
    name: "timestamps never decrease within a stream, and the records of one request share one",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (let i = 0; i < 20; i++) await pico.post(name, '{"records":[{"body":"a"},{"body":"b"}]}', JSON_BATCH);
      const times = (await pico.records(name)).map(({ timestamp }) => timestamp);
      for (let i = 1; i < times.length; i++) isTrue((times[i] ?? 0) >= (times[i - 1] ?? 0), `timestamp ${i} does not decrease`);
      for (let i = 0; i < times.length; i += 2) equal(times[i], times[i + 1], "timestamps of one request");
    },
  },
  {
    topics: ["append"],
    name: "concurrent appends get the sequences 0 to n-1, and each record is read back at its sequence",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const responses = await Promise.all(Array.from({ length: 100 }, (_, i) => pico.post(name, `r${i}`)));
      const bySeq = new Map(responses.map((response, i) => [Number(response.headers.get("pico-start-seq")), `r${i}`]));
      equal(bySeq.size, 100, "distinct sequences");
      const records = await pico.records(name);
      equal(
        records.map(({ body }) => body),
        Array.from({ length: 100 }, (_, seq) => bySeq.get(seq)),
        "records",
      );
    },
  },
  {
    topics: ["append", "producers"],
    name: "a duplicate is acknowledged even on a closed stream and with a failing match",
    async run({ pico, newName }) {
      const name = newName();
      const producer = { "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
      await pico.put(name, TEXT);
      await pico.post(name, "a", producer);
      status(await pico.post(name, "a", { ...producer, "pico-match-seq": "7" }), 200, "with a failing match");
      await pico.post(name, "", { "pico-closed": "true" });
      const response = await pico.post(name, "a", producer);
      status(response, 200, "on a closed stream");
      equal(response.headers.get("pico-start-seq"), null, "Pico-Start-Seq");
      equal(response.headers.get("pico-closed"), "true", "Pico-Closed");
    },
  },
  {
    topics: ["append"],
    name: "a syntax error takes precedence over a missing stream, and a closed stream over a failed match",
    async run({ pico, newName }) {
      rejected(await pico.post(newName(), "x", { "pico-match-seq": "abc" }), 400, "bad_request", "missing stream, invalid header");
      const name = newName();
      await pico.put(name, { ...TEXT, "pico-closed": "true" });
      rejected(await pico.post(name, "x", { "pico-match-seq": "9" }), 409, "closed", "closed stream, failing match");
    },
  },
  {
    topics: ["match, close and trim"],
    name: "a match succeeds only at the tail, also for close-only requests",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      status(await pico.post(name, "a", { "pico-match-seq": "0" }), 200, "at the tail");
      for (const value of ["0", "2", "18446744073709551615"]) {
        rejected(await pico.post(name, "b", { "pico-match-seq": value }), 412, "match_failed", value);
      }
      rejected(await pico.post(name, "", { "pico-match-seq": "0", "pico-closed": "true" }), 412, "match_failed", "close-only");
      status(await pico.post(name, "", { "pico-match-seq": "1", "pico-closed": "true" }), 200, "close-only at the tail");
    },
  },
  {
    topics: ["match, close and trim"],
    name: "exactly one of several concurrent matches on the same tail succeeds",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const responses = await Promise.all(Array.from({ length: 20 }, (_, i) => pico.post(name, String(i), { "pico-match-seq": "0" })));
      equal(responses.filter((response) => response.status === 200).length, 1, "successes");
      equal((await pico.head(name)).headers.get("pico-next-seq"), "1", "tail");
    },
  },
  {
    topics: ["match, close and trim"],
    name: "a close with a body appends it first; a close without one is idempotent",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const response = await pico.post(name, "last", { "pico-closed": "true" });
      status(response, 200);
      equal([response.headers.get("pico-start-seq"), response.headers.get("pico-closed")], ["0", "true"], "sequence and closed");
      const again = await pico.post(name, "", { "pico-closed": "true" });
      status(again, 200, "close again");
      equal(
        [again.headers.get("pico-next-seq"), again.headers.get("pico-start-seq"), again.headers.get("pico-closed")],
        ["1", null, "true"],
        "headers",
      );
    },
  },
  {
    topics: ["match, close and trim", "errors and limits"],
    name: "an append to a closed stream is 409 closed with its tail",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      await pico.post(name, "", { "pico-closed": "true" });
      for (const headers of [{}, { "pico-closed": "true" }]) {
        const response = await pico.post(name, "b", headers);
        rejected(response, 409, "closed");
        equal(response.headers.get("pico-closed"), "true", "Pico-Closed");
        equal((response.json() as { next_seq: number }).next_seq, 1, "next_seq");
      }
    },
  },
  {
    topics: ["match, close and trim"],
    name: "a trim moves the start, is clamped to the tail, never moves backwards, and requires an empty body",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a", "b", "c"]);
      const trim = (value: string) => pico.post(name, "", { "pico-trim-seq": value });
      const response = await trim("1");
      status(response, 200);
      equal([response.headers.get("pico-start-seq"), response.headers.get("pico-next-seq")], ["1", null], "only the start");
      equal((await trim("0")).headers.get("pico-start-seq"), "1", "backwards");
      rejected(await pico.post(name, "x", { "pico-trim-seq": "2" }), 400, "bad_request", "with a body");
      equal((await trim("18446744073709551615")).headers.get("pico-start-seq"), "3", "clamped");
      equal((await pico.head(name)).headers.get("pico-start-seq"), "3", "HEAD");
      equal((await pico.post(name, "d")).headers.get("pico-start-seq"), "3", "the next record continues the sequence");
    },
  },
  {
    topics: ["match, close and trim"],
    name: "a trim works on a closed stream; a request with an empty Pico-Trim-Seq is an append",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a", "b"]);
      equal((await pico.post(name, "c", { "pico-trim-seq": "" })).headers.get("pico-next-seq"), "3", "append");
      await pico.post(name, "", { "pico-closed": "true" });
      equal((await pico.post(name, "", { "pico-trim-seq": "2" })).headers.get("pico-start-seq"), "2", "trim");
    },
  },
  {
    topics: ["binary batches"],
    name: "a hand-encoded binary batch is decoded into its records",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const response = await pico.post(name, ENCODED_BATCH, BINARY_BATCH);
      status(response, 200);
      const timestamp = Number(response.headers.get("pico-timestamp"));
      equal(
        await pico.records(name),
        [
          { seq: 0, timestamp, key: "k1", headers: [{ name: "t", value: "ab" }], body: "hi" },
          { seq: 1, timestamp, body_b64: "/wA=" },
        ],
        "records",
      );
    },
  },
  {
    topics: ["binary batches"],
    name: "an invalid binary batch is 400: unknown version, truncation, trailing bytes, invalid header name, invalid layout",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const invalid = [
        "02" + "00000000",
        "01",
        "0100000001",
        "010000000000",
        "0100000001fffffffe0000000000000000",
        "0100000001ffffffff0000000100000001ffffffffffffffffff",
        "0100000001000000000000000" + "26869",
        "01ffffffff",
      ];
      for (const hex of invalid) rejected(await pico.post(name, Uint8Array.fromHex(hex), BINARY_BATCH), 400, "bad_request", hex);
      for (let end = 1; end < ENCODED_BATCH.length; end += 3) {
        rejected(await pico.post(name, ENCODED_BATCH.slice(0, end), BINARY_BATCH), 400, "bad_request", `truncated at ${end}`);
      }
      equal((await pico.head(name)).headers.get("pico-next-seq"), "0", "tail");
    },
  },
  {
    topics: ["binary batches", "append"],
    name: "an empty binary batch is 400, unless it closes the stream with Pico-Closed",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const none = Uint8Array.fromHex("0100000000");
      rejected(await pico.post(name, none, BINARY_BATCH), 400, "bad_request");
      const response = await pico.post(name, none, { ...BINARY_BATCH, "pico-closed": "true" });
      status(response, 200);
      equal([response.headers.get("pico-closed"), response.headers.get("pico-start-seq")], ["true", null], "headers");
    },
  },
];
