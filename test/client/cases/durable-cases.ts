/** Durable Streams, without faults. */
import { equal, isTrue } from "../../e2e/pico/expect.ts";
import { type ClientCase, expectError, take } from "../client-suite.ts";

export const durableCases: readonly ClientCase[] = [
  {
    name: "durable: create stores the settings, is idempotent, and conflicts if they differ",
    async run({ durable, name }) {
      const expiresAt = new Date("2100-01-02T03:04:05Z");
      const stream = durable.stream(name);
      const first = await stream.create({ contentType: "text/plain", expiresAt, body: "ab" });
      equal(
        [first.isNew, first.contentType, first.expiresAtMs, first.isClosed],
        [true, "text/plain", expiresAt.getTime(), false],
        "created",
      );
      equal((await stream.create({ contentType: "text/plain", expiresAt })).isNew, false, "again");
      const error = await expectError(stream.create({ contentType: "text/plain" }), "conflict");
      equal([error.status, error.wireCode, error.isRetryable], [409, "conflict", false], "error");
      equal({ ...(await stream.head()) }.tail, first.tail, "head");
      equal((await durable.stream(`${name}/ttl`).create({ ttlSeconds: 5, close: true })).ttlSeconds, 5, "TTL");
    },
  },
  {
    name: "durable: a fork contains its source's bytes or values up to its offset and sub-offset",
    async run({ durable, name }) {
      const source = durable.stream(`${name}/text`);
      await source.create({ contentType: "text/plain", ttlSeconds: 600 });
      const { next } = await source.append("abc");
      await source.append("defg");
      const fork = durable.stream(`${name}/f 1`);
      const made = await fork.create({ fork: { from: `${name}/text`, offset: next, subOffset: 2 } });
      equal([made.isNew, made.contentType, made.ttlSeconds], [true, "text/plain", 600], "inherited");
      await fork.append("!");
      equal((await fork.read()).text(), "abcde!", "bytes");
      equal((await source.read()).text(), "abcdefg", "source");
      const whole = durable.stream(`${name}/f2`);
      await whole.create({ fork: { from: `${name}/text` } });
      equal((await whole.read()).text(), "abcdefg", "at the tail");

      const values = durable.stream(`${name}/json`, { contentType: "application/json" });
      const { tail } = await values.create({ body: "[1]" });
      await values.appendJson([2, 3, 4]);
      const part = durable.stream(`${name}/part`);
      await part.create({ fork: { from: `${name}/json`, offset: tail, subOffset: 2 } });
      equal((await part.read()).json(), [1, 2, 3], "values");
    },
  },
  {
    name: "durable: resuming a read fails with gone if the stream was recreated and is longer",
    async run({ durable, name }) {
      const stream = durable.stream(name);
      await stream.create({ body: "before" });
      const { next: from, streamTag } = await stream.read();
      const pages = stream.follow();
      equal((await pages.next()).value?.text(), "before", "first page");
      await pages.return(undefined);
      await stream.append(" and more");
      equal((await stream.read({ from, streamTag })).text(), " and more", "same incarnation");
      await stream.delete();
      await stream.create({ body: "next" });
      await stream.append(" and longer");
      await expectError(stream.read({ from, streamTag }), "gone");
      await expectError(take(stream.follow({ from, streamTag }), 1), "gone");
      equal((await stream.read({ from })).text(), " and longer", "without the tag");
    },
  },
  {
    name: "durable: invalid forks are rejected, and a deleted source that still has a fork is gone",
    async run({ durable, name }) {
      const source = durable.stream(`${name}/source`);
      await expectError(durable.stream(`${name}/f`).create({ fork: { from: `${name}/none` } }), "not_found");
      await source.create({ contentType: "text/plain", body: "abc" });
      const wrongType = { contentType: "text/html", fork: { from: `${name}/source` } };
      await expectError(durable.stream(`${name}/f`).create(wrongType), "conflict");
      await expectError(durable.stream(`${name}/f`).create({ fork: { from: `${name}/source`, offset: "9".repeat(20) } }), "bad_request");
      await durable.stream(`${name}/f`).create({ fork: { from: `${name}/source` } });
      equal(await source.delete(), true, "delete");
      const gone = await expectError(source.head(), "gone");
      equal([gone.status, gone.wireCode], [410, "offset_gone"], "gone");
      await expectError(source.append("x"), "gone");
      await expectError(source.read(), "gone");
      await expectError(source.create({ contentType: "text/plain" }), "conflict");
      equal((await durable.stream(`${name}/f`).read()).text(), "abc", "fork");
    },
  },
  {
    name: "durable: appends send the stream's content type, which is fetched once",
    async run({ durable, name, proxy }) {
      const { DurableStreamsClient } = await import("../../../src/client/index.ts");
      await durable.stream(name).create({ contentType: "text/plain" });
      const seen = await proxy("durable", () => ({ kind: "pass" }));
      const stream = new DurableStreamsClient({ url: seen.url }).stream(name);
      await stream.append("a");
      await stream.append("b");
      equal(
        seen.requests.map(({ method }) => method),
        ["HEAD", "POST", "POST"],
        "requests",
      );
      await expectError(durable.stream(name, { contentType: "text/html" }).append("c"), "conflict");
      await expectError(stream.appendJson([1]), "unsupported");
      await expectError(stream.append(""), "bad_request");
      equal((await stream.read()).text(), "ab", "text");
    },
  },
  {
    name: "durable: each JSON value is a record, and invalid JSON is rejected",
    async run({ durable, name }) {
      const stream = durable.stream(name, { contentType: "application/json" });
      await stream.create();
      await stream.appendJson([[1, 2], { a: "ü" }]);
      await stream.append('{"b":[1]}');
      const page = await stream.read();
      equal(page.json(), [[1, 2], { a: "ü" }, { b: [1] }], "values");
      await expectError(stream.append("{"), "bad_request");
      await expectError(stream.appendJson([]), "bad_request");
      await expectError(stream.appendJson([undefined]), "bad_request");
      await expectError(stream.appendJson([1n]), "bad_request");
      equal((await stream.read({ from: page.next })).json(), [], "nothing more");
    },
  },
  {
    name: "durable: Stream-Seq must increase",
    async run({ durable, name }) {
      const stream = durable.stream(name);
      await stream.create();
      await stream.append("a", { streamSeq: "0002" });
      const error = await expectError(stream.append("b", { streamSeq: "0002" }), "conflict");
      equal(error.isOutcomeUnknown, false, "certain");
      await stream.append("c", { streamSeq: "0003" });
      equal((await stream.read()).text(), "ac", "text");
    },
  },
  {
    name: "durable: a closed stream rejects appends and reports its tail; close is idempotent",
    async run({ durable, name }) {
      const stream = durable.stream(name);
      await stream.create();
      const { next, isClosed } = await stream.append("a", { close: true });
      equal(isClosed, true, "append and close");
      const error = await expectError(stream.append("b"), "closed");
      equal([error.facts, error.wireCode], [{ tail: next }, "closed"], "error");
      equal((await stream.close()).isClosed, true, "again");
      isTrue((await stream.read({ from: "tail" })).isEnd, "end");
    },
  },
  {
    name: "durable: a missing stream is not found, and an invalid token is rejected",
    async run({ durable, name }) {
      const stream = durable.stream(name);
      const calls = [stream.head(), stream.append("a"), stream.read(), stream.close()];
      await Promise.all(calls.map((call) => expectError(call, "not_found")));
      equal(await stream.delete(), false, "delete");
      await stream.create();
      await expectError(stream.read({ from: "x&y" }), "bad_request");
      equal(await stream.delete(), true, "delete");
    },
  },
  {
    name: "durable: records trimmed over the Pico protocol are gone",
    async run({ pico, durable, name }) {
      const stream = durable.stream(name);
      await stream.create({ contentType: "text/plain" });
      const { next } = await stream.append("a");
      await stream.append("b");
      await stream.append("c");
      await pico.stream(name).trim(2);
      equal((await expectError(stream.read({ from: next }), "offset_gone")).status, 410, "status");
      equal((await stream.read()).text(), "c", "from the start");
    },
  },
  {
    name: "both: the two protocols read the same records from one stream",
    async run({ pico, durable, name }) {
      const records = pico.stream(name);
      await records.create({ contentType: "application/json" });
      await records.append([{ key: "k", body: '{"a":1}' }, "[2]"]);
      const stream = durable.stream(name);
      await stream.appendJson([[3]]);
      equal((await stream.read()).json(), [{ a: 1 }, [2], [3]], "over Durable Streams");
      equal(
        (await records.read()).records.map((record) => record.json()),
        [{ a: 1 }, [2], [3]],
        "over Pico",
      );
    },
  },
];
