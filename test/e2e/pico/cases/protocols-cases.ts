/** One stream accessed over both protocols. */

import { eventually } from "../../../support/eventually.ts";
import { equal, isTrue, rejected, status } from "../expect.ts";
import type { CaseList } from "../suite.ts";

const JSON_TYPE = { "content-type": "application/json" };
const TEXT = { "content-type": "text/plain" };

export const protocolsCases: CaseList = [
  {
    topics: ["both protocols"],
    name: "the content type is stored verbatim",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, { "content-type": 'Text/Plain; Charset="utf-8"' });
      equal((await pico.head(name)).headers.get("content-type"), 'Text/Plain; Charset="utf-8"', "Content-Type");
    },
  },
  {
    topics: ["both protocols"],
    name: "a Durable Streams append is one Pico record, or one per element of a JSON array, with values unchanged",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const text = newName();
      await durableStreams.put(text, TEXT);
      await durableStreams.post(text, "[1, 2]", TEXT);
      equal(
        (await pico.records(text)).map(({ body }) => body),
        ["[1, 2]"],
        "text stream",
      );
      const json = newName();
      await durableStreams.put(json, JSON_TYPE);
      status(await durableStreams.post(json, ' [ {"b":1.0,"a":9007199254740993} , [1, 2], "x y" ] ', JSON_TYPE), 204, "append");
      status(await durableStreams.post(json, '{ "k" : [ 1e400 ] }', JSON_TYPE), 204, "append of one");
      const records = await pico.records(json);
      equal(
        records.map(({ body }) => body),
        ['{"b":1.0,"a":9007199254740993}', "[1,2]", '"x y"', '{"k":[1e400]}'],
        "JSON stream",
      );
      isTrue(
        records.every((record) => record.key === undefined && record.headers === undefined && record.timestamp > 0),
        "no key, no headers",
      );
    },
  },
  {
    topics: ["both protocols"],
    name: "Durable Streams returns the bodies of Pico records, as a JSON array or concatenated",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const json = newName();
      await pico.put(json, JSON_TYPE);
      const batch = { records: [{ key: "k", headers: [{ name: "h", value: "v" }], body: '{"a":1}' }, { body: "2" }] };
      await pico.post(json, JSON.stringify(batch), { "content-type": "application/vnd.picomq.batch+json" });
      equal((await durableStreams.get(json)).text, '[{"a":1},2]', "JSON");
      const text = newName();
      await pico.fill(text, ["ab", "cd"]);
      equal((await durableStreams.get(text)).text, "abcd", "text");
    },
  },
  {
    topics: ["both protocols"],
    name: "offsets are sequences in 20 digits; -1 is the start and now the tail",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const name = newName();
      await pico.fill(name, ["a", "b", "c"]);
      equal((await durableStreams.head(name)).headers.get("stream-next-offset"), "00000000000000000003", "tail");
      equal((await durableStreams.get(`${name}?offset=00000000000000000001`)).text, "bc", "from 1");
      for (const start of ["-1", "-7", "0000000000000000_0000000000000000"]) {
        equal((await durableStreams.get(`${name}?offset=${start}`)).text, "abc", start);
      }
      equal((await durableStreams.get(`${name}?offset=now`)).text, "", "now");
      await pico.post(name, "", { "pico-trim-seq": "2" });
      equal((await durableStreams.get(`${name}?offset=-1`)).text, "c", "the start after a trim");
      status(await durableStreams.get(`${name}?offset=00000000000000000001`), 410, "below the trim point");
    },
  },
  {
    topics: ["both protocols"],
    name: "a Durable Streams append must match the stream's content type; a Pico append need not",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      status(await durableStreams.post(name, "{}", JSON_TYPE), 409, "another type");
      status(await durableStreams.post(name, "x", { "content-type": "TEXT/PLAIN; a=b" }), 204, "the same type");
      status(await pico.post(name, "{}", JSON_TYPE), 200, "Pico");
    },
  },
  {
    topics: ["both protocols"],
    name: "both protocols share the closed flag, the TTL and the producers",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const name = newName();
      await pico.put(name, { ...TEXT, "pico-ttl": "100" });
      equal((await durableStreams.head(name)).headers.get("stream-ttl"), "100", "TTL");
      const picoProducer = { "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
      const producer = { ...TEXT, "producer-id": "p", "producer-epoch": "0", "producer-seq": "0" };
      status(await pico.post(name, "a", picoProducer), 200, "append");
      status(await durableStreams.post(name, "a", producer), 204, "its duplicate over the other protocol");
      status(await durableStreams.post(name, "b", { ...producer, "producer-seq": "1" }), 200, "the next one");
      status(await durableStreams.post(name, "", { "stream-closed": "true" }), 204, "close");
      rejected(await pico.post(name, "c"), 409, "closed");
      const response = await durableStreams.post(name, "c", TEXT);
      status(response, 409, "closed over Durable Streams");
      equal(
        [response.headers.get("stream-closed"), response.headers.get("stream-next-offset")],
        ["true", "00000000000000000002"],
        "headers",
      );
    },
  },
  {
    topics: ["both protocols"],
    name: "a live reader of one protocol sees appends of the other",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const append = async () => {
        await Bun.sleep(100);
        await durableStreams.post(name, "over the other", TEXT);
      };
      const [response] = await Promise.all([pico.get(`${name}?live=long-poll&format=raw`), append()]);
      equal(response.text, "over the other", "body");
    },
  },
  {
    topics: ["both protocols"],
    name: "an empty JSON array is 400 on append, and adds no record on create",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const name = newName();
      status(await durableStreams.put(name, JSON_TYPE, "[]"), 201, "create");
      equal((await pico.head(name)).headers.get("pico-next-seq"), "0", "tail");
      status(await durableStreams.post(name, "[]", JSON_TYPE), 400, "append");
      status(await durableStreams.post(name, "{", JSON_TYPE), 400, "invalid JSON");
    },
  },
  {
    topics: ["both protocols", "create"],
    name: "a create with a fork's settings is 200 over Pico, but 409 over Durable Streams unless it names the source",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const [source, fork] = [newName(), newName()];
      await pico.put(source, { ...TEXT, "pico-ttl": "100" });
      status(await durableStreams.put(fork, { "stream-forked-from": source }), 201, "fork");
      status(await pico.put(fork, { ...TEXT, "pico-ttl": "100" }), 200, "the same settings");
      rejected(await pico.put(fork, TEXT), 409, "conflict", "another TTL");
      status(await durableStreams.put(fork, { ...TEXT, "stream-ttl": "100" }), 409, "no fork, over Durable Streams");
    },
  },
  {
    topics: ["both protocols", "errors and limits"],
    name: "a deleted stream that has forks is 410 on access and 409 on create, until its last fork is deleted",
    needsDurableStreams: true,
    async run({ pico, durableStreams, newName }) {
      const [source, fork] = [newName(), newName()];
      await pico.fill(source, ["a", "b"]);
      status(await durableStreams.put(fork, { ...TEXT, "stream-forked-from": source }), 201, "fork");
      status(await pico.delete(source), 204, "delete");
      rejected(await pico.get(source), 410, "gone", "GET");
      rejected(await pico.post(source, "x"), 410, "gone", "POST");
      rejected(await pico.put(source, TEXT), 409, "gone", "PUT");
      status(await pico.head(source), 410, "HEAD");
      status(await pico.delete(source), 410, "DELETE");
      equal(
        (await pico.records(fork)).map(({ body }) => body),
        ["a", "b"],
        "the fork",
      );
      status(await pico.delete(fork), 204, "delete of the fork");
      await eventually("the source is gone", async () => (await pico.head(source)).status === 404);
      status(await pico.put(source, TEXT), 201, "the name is free again");
    },
  },
];
