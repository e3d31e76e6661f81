import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { OUTBOX_WAITING_STREAMS_MAX } from "../../../src/domain/limits.ts";
import { type ErrorCode, PicoError } from "../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { WAIT_REVIEW_MS } from "../../../src/services/outbox/rounds.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { numbered } from "./application.ts";
import { POLL_MS, Stage, textOf } from "./stage.ts";

setDefaultTimeout(120_000);

function failure(body: string, error: string) {
  return { body, error: expect.stringContaining(error) };
}

describeOnPostgres("the outbox's rows", (server) => {
  describe("records", () => {
    test("have the row's key, body and headers unchanged, with null distinct from empty", async () => {
      await using stage = await Stage.start(server());
      const stream = `/it's "$json$" \\ é`;
      const body = `{ "b":1.0,  "a":"\\u0000 😀" }`;
      await stage.core.cluster.ensure(stream, "application/json");
      await stage.application.sql`
        INSERT INTO pico_outbox (stream, key, body, headers)
        VALUES (${stream}, 'é', ${body}, '{"__proto__": "", "trace": "7f"}'), (${stream}, '', '', 'null'), (${stream}, NULL, NULL, NULL),
          (${stream}, NULL, 'not JSON', '{}')`;
      await stage.relay().leaveOpen("not stored");
      await stage.drain();
      const records = (await stage.records(stream)).map((record) => ({
        key: textOf(record.key),
        body: textOf(record.body),
        headers: record.headers.map(({ name, value }) => `${name}=${textOf(value)}`),
      }));
      expect(records).toEqual([
        { key: "é", body, headers: ["trace=7f", "__proto__="] },
        { key: "", body: "", headers: [] },
        { key: null, body: null, headers: [] },
        { key: null, body: "not JSON", headers: [] },
      ]);
    });

    test("cannot forge a subject", async () => {
      await using stage = await Stage.start(server());
      await stage.application
        .sql`INSERT INTO pico_outbox (stream, headers) VALUES ('/a', '{"pico-subject": "root"}'), ('/a', '{"Pico-Subject": "root"}')`;
      await stage.drain();
      const names = (await stage.records("/a")).flatMap(({ headers }) => headers.map(({ name }) => name));
      expect(names).toEqual(["pico-claimed-subject", "pico-claimed-subject"]);
    });
  });

  describe("that fail", () => {
    test("a row over 1 MiB fails the application's insert, and one of exactly that size is sent", async () => {
      await using stage = await Stage.start(server());
      const insert = async (bytes: number) =>
        stage.application.sql`INSERT INTO pico_outbox (stream, body) VALUES ('/a', repeat('x', ${bytes}))`;
      await expect(insert(MIB - 1)).rejects.toThrow("violates check constraint");
      await insert(MIB - 2);
      await stage.drain();
      expect((await stage.bodies("/a")).map((body) => body?.length)).toEqual([MIB - 2]);
    });

    test("a name that is invalid, reserved, hidden or not allowed gets an error, and is logged once", async () => {
      await using stage = await Stage.start(server());
      await stage.core.cluster.ensure("group hidden");
      const problems = [
        ["/b", "add a prefix of it to --outbox-allow"],
        ["group hidden", "does not begin with a slash"],
        ["", "is NULL or empty"],
        ["__proto__", "does not begin with a slash"],
        ["/_sys/x", "is reserved"],
        ["/a/../b", "has a . or .. segment"],
        ["/a\n", "control character"],
        [`/a${"😀".repeat(5000)}`, "the limit is"],
      ] as const;
      for (const [stream] of problems) await stage.application.insert(stream, ["bad"]);
      await stage.application.insert("/a", ["good"]);
      const relay = stage.relay({ allowedPrefixes: ["/a*", "/_*"] });
      await stage.drain(relay);
      await stage.application.insert("/b", ["bad"]);
      await stage.drain(relay);
      expect(await stage.application.rows()).toEqual([...problems, problems[0]].map(([, error]) => failure("bad", error)));
      expect([await stage.bodies("/a"), await stage.bodies("/b"), await stage.bodies("group hidden")]).toEqual([["good"], [], []]);
      expect(relay.lines).toEqual([expect.stringContaining("SET error = NULL")]);
      expect([relay.rounds.appendedRows, relay.rounds.failedRows]).toEqual([1, problems.length + 1]);
    });

    test("an open batch is not sent to a stream that is no longer allowed", async () => {
      await using stage = await Stage.start(server());
      await stage.application.insert("/b", ["one"]);
      await stage.relay().leaveOpen("not stored");
      await stage.drain(stage.relay({ allowedPrefixes: ["/a"] }));
      expect(await stage.application.rows()).toEqual([failure("one", "may have been stored")]);
      expect(await stage.bodies("/b")).toEqual([]);
    });

    test("headers that are not a map of at most 256 texts get an error, and the row is sent once it is corrected", async () => {
      await using stage = await Stage.start(server());
      const { sql } = stage.application;
      const headersOf = (count: number) => JSON.stringify(Object.fromEntries(numbered(count).map((name) => [name, ""])));
      const problems = [
        ["[]", "must be a JSON object"],
        ['"{}"', "must be a JSON object"],
        ['{"pico-deliver-at": 5}', 'header "pico-deliver-at" is not a text'],
        ['{"a": null}', 'header "a" is not a text'],
        [headersOf(257), "has 257 headers"],
      ] as const;
      for (const [headers] of problems)
        await sql`INSERT INTO pico_outbox (stream, body, headers) VALUES ('/a', 'bad', ${headers}::text::jsonb)`;
      await sql`INSERT INTO pico_outbox (stream, body, headers) VALUES ('/a', 'good', ${headersOf(256)}::text::jsonb)`;
      await stage.drain();
      expect(await stage.application.rows()).toEqual(problems.map(([, error]) => failure("bad", error)));
      await sql`UPDATE pico_outbox SET headers = NULL, body = 'corrected', error = NULL WHERE id = 1`;
      await stage.drain();
      expect(await stage.bodies("/a")).toEqual(["good", "corrected"]);
    });

    test.each([
      ["/a", "before the claim"],
      ["/t", "before the claim"],
      ["/a", "while the batch is open"],
      ["/t", "while the batch is open"],
    ])("only the row without a key gets an error if %s becomes compacted %s", async (stream, when) => {
      await using stage = await Stage.start(server());
      await stage.createTopic("/t", { partitions: 2 });
      await stage.application.insert(stream, ["one", "keyless", "two"]);
      await stage.application.sql`UPDATE pico_outbox SET key = NULL WHERE body = 'keyless'`;
      if (when !== "before the claim") await stage.relay().leaveOpen("not stored");
      await stage.compact(stream);
      await stage.drain();
      expect(await stage.application.rows()).toEqual([failure("keyless", "needs a key")]);
      expect((await stage.bodies(stream)).sort()).toEqual(["one", "two"]);
    });

    test("the rows of a closed stream get an error, which says whether they may be stored", async () => {
      await using stage = await Stage.start(server());
      await stage.application.insert("/a", ["repeated"]);
      await stage.relay().leaveOpen("not stored");
      await stage.close("/a");
      await stage.application.insert("/a", ["new"]);
      await stage.application.insert("/b", ["other"]);
      await stage.drain();
      expect(await stage.application.rows()).toEqual([
        failure("repeated", "accepts no more records (this row may have been stored"),
        { body: "new", error: "the stream is closed at 0 and accepts no more records" },
      ]);
      expect(await stage.bodies("/b")).toEqual(["other"]);
    });

    test("the error says that the rows may be stored if only some partitions have rejected their first append", async () => {
      await using stage = await Stage.start(server());
      const relay = stage.relay();
      relay.onAppend = () => Promise.reject(new PicoError("closed", "a partition is closed", { isPartial: true }));
      await stage.application.insert("/a", ["one"]);
      await stage.drain(relay);
      expect(await stage.application.rows()).toEqual([failure("one", "a partition is closed (this row may have been stored")]);
    });

    test("a client that has used the relay's producer id with a huge epoch affects only its own stream", async () => {
      await using stage = await Stage.start(server());
      const [state] = await stage.application.sql`SELECT producer FROM pico_outbox_state`;
      const producer = { id: `pico-outbox-${state?.producer}`, epoch: Number.MAX_SAFE_INTEGER - 1 };
      await stage.core.cluster.append("/a", [{ key: null, headers: [], body: null }], producer);
      await stage.application.insert("/a", ["fenced"]);
      await stage.drain();
      await stage.application.insert("/b", ["other"]);
      await stage.drain();
      expect(await stage.application.rows()).toEqual([failure("fenced", "is stale")]);
    });

    test("a batch that was stored before its stream was closed gets no error", async () => {
      await using stage = await Stage.start(server());
      await stage.application.insert("/a", ["one"]);
      await stage.relay().leaveOpen("stored");
      await stage.close("/a");
      await stage.drain();
      expect(await stage.application.rows()).toEqual([]);
    });
  });

  describe("that wait", () => {
    test("those of a missing stream hold up no others, create no stream, and are sent in order once it exists", async () => {
      await using stage = await Stage.start(server());
      const { application } = stage;
      const relay = stage.relay();
      await application.insert("/new", numbered(21_000));
      await application.insert("/a", ["other"]);
      await relay.stepUntil("the other row is sent", async () => (await stage.bodies("/a")).length === 1);
      expect(relay.rounds.waiting.list()).toMatchObject([{ stream: "/new", cause: "missing" }]);
      expect(await stage.core.cluster.ensure("/new")).not.toBeNull();
      await stage.drain(relay);
      expect(await stage.bodies("/new")).toEqual(numbered(21_000));
      expect(relay.lines).toEqual([expect.stringMatching(/^warn.*are waiting/), expect.stringMatching(/^info.*no longer waiting/)]);
    });

    test("those of a missing stream get an error after an hour, and the wait ends with the last of them", async () => {
      await using stage = await Stage.start(server());
      const { application } = stage;
      const relay = stage.relay();
      await application.insert("/new", ["old", "young"]);
      await relay.step();
      await application.sql`UPDATE pico_outbox SET created_at = now() - interval '61 minutes' WHERE body = 'old'`;
      await relay.stepUntil("a row fails", () => relay.rounds.failedRows > 0);
      expect(await application.rows()).toEqual([failure("old", 'stream "/new" does not exist'), { body: "young", error: null }]);
      await application.sql`DELETE FROM pico_outbox WHERE body = 'young'`;
      await relay.clock.advance(WAIT_REVIEW_MS);
      await relay.stepUntil("the wait ends", () => relay.rounds.waiting.size === 0);
    });

    test("an open batch waits while its stream is deleted, and fails after an hour", async () => {
      await using stage = await Stage.start(server());
      const { application, core } = stage;
      const relay = stage.relay();
      await application.insert("/a", ["sent"]);
      await application.insert("/b", ["expired"]);
      await application.sql`UPDATE pico_outbox SET created_at = now() - interval '61 minutes' WHERE stream = '/b'`;
      await relay.leaveOpen("not stored");
      for (const stream of ["/a", "/b"]) await core.cluster.delete(stream);
      await relay.stepUntil("only the young row waits", () => relay.rounds.waiting.list().every(({ cause }) => cause === "missing"));
      expect(relay.rounds.waiting.causeOf("/a")).toBe("missing");
      await core.cluster.ensure("/a");
      await stage.drain(relay);
      expect(await stage.bodies("/a")).toEqual(["sent"]);
      expect(await application.rows()).toEqual([failure("expired", "does not exist")]);
    });

    test("beyond the limit of missing streams, rows get an error, and the log stays short", async () => {
      await using stage = await Stage.start(server());
      const { application } = stage;
      const relay = stage.relay();
      await application.sql`INSERT INTO pico_outbox (stream) SELECT '/user/' || n FROM generate_series(1, ${OUTBOX_WAITING_STREAMS_MAX + 5}) n`;
      await application.insert("/a", ["other"]);
      await relay.stepUntil("the other row is sent", () => relay.rounds.appendedRows === 1);
      expect([relay.rounds.waiting.size, relay.rounds.failedRows]).toEqual([OUTBOX_WAITING_STREAMS_MAX, 5]);
      expect(relay.lines.length).toBeLessThan(20);
    });

    test("an outage, a full disk or a limit fails no row, and other streams go on", async () => {
      await using stage = await Stage.start(server());
      const { application } = stage;
      const relay = stage.relay();
      const codes: ErrorCode[] = ["unavailable", "storage_full", "storage_failed", "capacity_exceeded", "durability", "internal"];
      let failureCount = 0;
      relay.onAppend = (stream, append) => {
        return stream === "/a" ? Promise.reject(new PicoError(codes[failureCount++ % codes.length] ?? "internal", "not now")) : append();
      };
      await application.insert("/a", ["one"]);
      await application.sql`UPDATE pico_outbox SET created_at = now() - interval '1 day'`;
      await relay.stepUntil("each error has occurred", () => failureCount > codes.length);
      await application.insert("/b", ["other"]);
      await relay.stepUntil("the other row is sent", () => relay.rounds.appendedRows === 1);
      expect(relay.rounds.waiting.list()).toMatchObject([{ stream: "/a", cause: "unavailable", reason: "not now" }]);
      relay.onAppend = (_stream, append) => append();
      await stage.drain(relay);
      expect(await stage.bodies("/a")).toEqual(["one"]);
      expect(relay.lines).toHaveLength(2);
    });

    test("batches larger than the node's whole backlog limit are stored", async () => {
      await using stage = await Stage.start(server(), { backlogBytesMax: 256 * KIB, segmentBytes: 64 * KIB, uploadBytes: 100 * KIB });
      await stage.application.sql`INSERT INTO pico_outbox (stream, body) SELECT '/a', repeat('x', 1000) FROM generate_series(1, 3000)`;
      await stage.drain();
      expect([(await stage.records("/a")).length, await stage.application.rows()]).toEqual([3000, []]);
    });
  });

  describe("bounds", () => {
    test("a backlog drains in batches of 1,000 rows without a pause, and they share one scan", async () => {
      await using stage = await Stage.start(server());
      const relay = stage.relay();
      await stage.application.insert("/a", numbered(3500));
      for (let round = 0; round < 4; round++) expect(await relay.rounds.run()).toBe(0);
      expect([relay.appendSizes, relay.scanCount]).toEqual([[1000, 1000, 1000, 500], 1]);
    });

    test("a batch ends at 4 MiB", async () => {
      await using stage = await Stage.start(server());
      const relay = stage.relay();
      await stage.application.sql`INSERT INTO pico_outbox (stream, body) SELECT '/a', repeat('x', 1000000) FROM generate_series(1, 7)`;
      await stage.drain(relay);
      expect(relay.appendSizes).toEqual([5, 2]);
    });

    test("a batch has no more headers than a request may", async () => {
      await using stage = await Stage.start(server());
      const relay = stage.relay();
      await stage.application.sql`
        INSERT INTO pico_outbox (stream, headers)
        SELECT '/a', (SELECT jsonb_object_agg(n, ''::text) FROM generate_series(1, 256) n) FROM generate_series(1, 513)`;
      await stage.drain(relay);
      expect(relay.appendSizes).toEqual([512, 1]);
    });

    test("a batch stays within --max-request-size, and a larger row gets an error", async () => {
      await using stage = await Stage.start(server());
      const relay = stage.relay({ requestBytesMax: 50 });
      await stage.application.insert("/a", ["x".repeat(30), ...numbered(5)]);
      await stage.drain(relay);
      expect(await stage.application.rows()).toEqual([failure("x".repeat(30), "raise --max-request-size")]);
      expect([relay.appendSizes, await stage.bodies("/a")]).toEqual([[2, 2, 1], numbered(5)]);
    });

    test.each([
      [250, 3],
      [5000, 10],
    ])("once scans that find nothing keep taking %d ms, there is only one in %d s", async (durationMs, seconds) => {
      await using stage = await Stage.start(server());
      const relay = stage.relay();
      relay.onScan = (scan) => ({ ...scan, durationMs });
      expect(await relay.step()).toBe(POLL_MS);
      for (let round = 0; round < seconds; round++) await relay.step();
      expect(relay.scanCount).toBe(2);
      await relay.step();
      expect(relay.scanCount).toBe(3);
    });
  });
});
