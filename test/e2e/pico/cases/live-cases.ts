/** Long polls and server-sent events. */
import { equal, isTrue, matches, rejected, status } from "../expect.ts";
import type { SseEvent } from "../pico-client.ts";
import { type CaseList, SlowMachineError } from "../suite.ts";

const TEXT = { "content-type": "text/plain" };
/** Just below the shortest timeout of a live read that `run.ts` sets. */
const WRITE_MS_MAX = 1900;

function bodies(events: readonly SseEvent[]): unknown[] {
  return events
    .filter(({ event }) => event === "data")
    .flatMap(({ data }) => (JSON.parse(data) as { body: unknown }[]).map(({ body }) => body));
}

export const liveCases: CaseList = [
  {
    topics: ["long poll"],
    name: "a long poll returns existing data immediately, with a cursor and the ETag of a plain read",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const response = await pico.get(`${name}?live=long-poll`);
      status(response, 200);
      equal((response.json() as { body: string }[])[0]?.body, "a", "record");
      matches(response.headers.get("pico-cursor"), /^\d+$/, "Pico-Cursor");
      const etag = (await pico.get(name)).headers.get("etag");
      equal([response.headers.get("etag"), response.headers.get("cache-control")], [etag, "no-store"], "headers");
    },
  },
  {
    topics: ["long poll"],
    name: "a waiting long poll gets the next record in the requested format",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      for (const [index, query] of ["seq=now", "seq=2&format=raw", "seq=3&format=binary"].entries()) {
        const [response] = await Promise.all([pico.get(`${name}?live=long-poll&${query}`), appendSoon(pico, name, `r${index}`)]);
        const hasStartedAfterAppend = query === "seq=now" && response.status === 204 && response.headers.get("pico-next-seq") === "2";
        if (hasStartedAfterAppend) throw new SlowMachineError("the append overtook the long poll, which then waited at the new tail");
        status(response, 200, query);
        isTrue(response.text.includes(`r${index}`), `${query} has the record`);
        equal([response.headers.get("pico-next-seq"), response.headers.get("pico-up-to-date")], [String(index + 2), "true"], query);
      }
    },
  },
  {
    topics: ["long poll"],
    name: "a long poll that times out is 204, with a position and a cursor but no content type",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const response = await pico.get(`${name}?seq=1&live=long-poll&format=nonsense`);
      status(response, 204);
      equal([response.headers.get("pico-next-seq"), response.headers.get("pico-up-to-date")], ["1", "true"], "headers");
      matches(response.headers.get("pico-cursor"), /^\d+$/, "Pico-Cursor");
      equal([response.headers.get("content-type"), response.headers.get("cache-control")], [null, "no-store"], "type and caching");
    },
  },
  {
    topics: ["long poll"],
    name: "a long poll at the end of a closed stream is 204 immediately, and a close wakes a waiting one",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const [woken] = await Promise.all([pico.get(`${name}?seq=1&live=long-poll`), closeSoon(pico, name)]);
      for (const response of [woken, await pico.get(`${name}?seq=1&live=long-poll`)]) {
        status(response, 204);
        equal([response.headers.get("pico-closed"), response.headers.get("pico-next-seq")], ["true", "1"], "headers");
      }
    },
  },
  {
    topics: ["long poll"],
    name: "a delete wakes a waiting long poll with 404, even if the stream is recreated immediately",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const [response] = await Promise.all([pico.get(`${name}?seq=1&live=long-poll`), soon(() => pico.delete(name))]);
      rejected(response, 404, "not_found");
      const other = newName();
      await pico.fill(other, ["a"]);
      const recreate = async () => {
        await pico.delete(other);
        await pico.fill(other, ["new", "stream"]);
      };
      const [second] = await Promise.all([pico.get(`${other}?seq=1&live=long-poll`), soon(recreate)]);
      rejected(second, 404, "not_found", "recreated");
    },
  },
  {
    topics: ["long poll"],
    name: "a cursor at or above the current one gets a greater one; a non-numeric cursor is ignored",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const cursorOf = async (sent: string) =>
        BigInt((await pico.get(`${name}?live=long-poll&cursor=${sent}`)).headers.get("pico-cursor") ?? "0");
      const current = await cursorOf("nonsense");
      const far = current + 1000n;
      const next = await cursorOf(String(far));
      isTrue(next > far && next <= far + 60n, `${next} is 1 to 60 above ${far}`);
      isTrue((await cursorOf("1")) < far, "an old cursor is ignored");
    },
  },
  {
    topics: ["long poll"],
    name: "an append that also closes gives a waiting long poll both the data and Pico-Closed",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const [response] = await Promise.all([
        pico.get(`${name}?live=long-poll`),
        soon(() => pico.post(name, "last", { "pico-closed": "true" })),
      ]);
      status(response, 200);
      equal([(response.json() as { body: string }[])[0]?.body, response.headers.get("pico-closed")], ["last", "true"], "data and end");
    },
  },
  {
    topics: ["long poll"],
    name: "all readers that wait for the same record get it",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const [responses] = await Promise.all([
        Promise.all(Array.from({ length: 20 }, () => pico.get(`${name}?live=long-poll&format=raw`))),
        appendSoon(pico, name, "for all"),
      ]);
      equal(
        responses.map(({ text }) => text),
        Array(20).fill("for all"),
        "bodies",
      );
    },
  },
  {
    topics: ["SSE"],
    name: "SSE sends existing records in data and control events whose ids are the next position",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a", "b"]);
      const response = await pico.events(`${name}?live=sse`, (events) => events.length >= 2);
      equal(response.status, 200, "status");
      equal(
        [response.headers.get("content-type"), response.headers.get("cache-control")],
        ["text/event-stream", `${pico.credentials === null ? "" : "private, "}no-cache, no-transform`],
        "headers",
      );
      equal(response.headers.get("x-accel-buffering"), "no", "X-Accel-Buffering");
      const [data, control] = response.events;
      equal([data?.event, control?.event, control?.id], ["data", "control", data?.id], "events");
      equal(bodies(response.events), ["a", "b"], "records");
      equal(control?.data, '{"next_seq":2,"up_to_date":true}', "control");
      matches(response.text, /^event: data\nid: 2~\d+\ndata:\[/, "form");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE at the tail starts with a control event, then delivers new records",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const started = Promise.withResolvers<void>();
      const reading = pico.events(`${name}?seq=now&live=sse`, (events) => {
        if (events.length > 0) started.resolve();
        return bodies(events).length >= 2;
      });
      const [response] = await Promise.all([
        reading,
        soon(async () => {
          // An append that overtook the read would move the tail at which it starts.
          await Promise.race([started.promise, reading]);
          await pico.post(name, "b");
          await pico.post(name, "c");
        }),
      ]);
      const [first] = response.events;
      equal([first?.event, first?.data], ["control", '{"next_seq":1,"up_to_date":true}'], "first event");
      matches(first?.id ?? "", /^1~\d+$/, "first id");
      equal(bodies(response.events), ["b", "c"], "records");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE resumes from Last-Event-ID without gaps or duplicates",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a", "b"]);
      const first = await pico.events(`${name}?live=sse`, (events) => events.length >= 2);
      await pico.post(name, "c");
      const id = first.events.at(-1)?.id ?? "";
      const second = await pico.events(`${name}?live=sse`, (events) => events.length >= 2, { "last-event-id": id });
      equal(bodies(second.events), ["c"], "records");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE on a closed stream sends the data and a control event with closed, then ends",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      await pico.post(name, "", { "pico-closed": "true" });
      const response = await pico.events(`${name}?live=sse`, () => false);
      equal(response.isEnded, true, "ended");
      equal(bodies(response.events), ["a"], "records");
      equal(JSON.parse(response.events.at(-1)?.data ?? "{}"), { next_seq: 1, up_to_date: true, closed: true }, "last control");
      const atEnd = await pico.events(`${name}?seq=1&live=sse`, () => false);
      equal(
        atEnd.events.map(({ data }) => JSON.parse(data) as unknown),
        [{ next_seq: 1, up_to_date: true, closed: true }],
        "at the end",
      );
    },
  },
  {
    topics: ["SSE"],
    name: "SSE delivers an append that also closes, then a control event with closed, then ends",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const [response] = await Promise.all([
        pico.events(`${name}?live=sse`, () => false),
        soon(() => pico.post(name, "last", { "pico-closed": "true" })),
      ]);
      equal([response.isEnded, bodies(response.events)], [true, ["last"]], "data and end");
      equal((JSON.parse(response.events.at(-1)?.data ?? "{}") as { closed?: boolean }).closed, true, "closed in the last event");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE ends after its maximum duration, or when the stream is deleted",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const [response, deleted] = await Promise.all([
        pico.events(`${name}?live=sse`, () => false),
        (async () => {
          const other = newName();
          await pico.fill(other, ["b"]);
          const [events] = await Promise.all([pico.events(`${other}?live=sse`, () => false), soon(() => pico.delete(other))]);
          return events;
        })(),
      ]);
      equal([response.isEnded, deleted.isEnded], [true, true], "ended");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE from beyond the tail ends after the response headers",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const response = await pico.events(`${name}?seq=9&live=sse`, () => false);
      equal([response.status, response.isEnded, response.events], [200, true, []], "response");
    },
  },
  {
    topics: ["SSE"],
    name: "SSE ignores format, count and bytes, and sends a control event after each chunk",
    async run({ pico, target, newName }) {
      const name = newName();
      const body = "x".repeat(Math.ceil(target.pageBytes / 2));
      await pico.fill(name, [body, "\u00ff", body, "end"]);
      const isDone = (events: readonly SseEvent[]) => bodies(events).at(-1) === "end" && events.at(-1)?.event === "control";
      const response = await pico.events(`${name}?live=sse&format=raw&count=1&bytes=1`, isDone);
      equal(bodies(response.events), [body, "\u00ff", body, "end"], "records");
      response.events.forEach(({ event }, index) => {
        if (event === "data") equal(response.events[index + 1]?.event, "control", "a control event after each data event");
      });
      isTrue(response.events.length >= 4, "more than one chunk");
    },
  },
  {
    topics: ["SSE"],
    name: "a payload with line breaks cannot forge an event",
    async run({ pico, newName }) {
      const name = newName();
      const attack = "x\r\n\r\nevent: control\r\ndata: {}\n\nevent: evil\ndata:1\r\r";
      await pico.fill(name, [attack]);
      const response = await pico.events(`${name}?live=sse`, (events) => events.length >= 2);
      equal(
        response.events.map(({ event }) => event),
        ["data", "control"],
        "events",
      );
      equal(bodies(response.events), [attack], "record");
    },
  },
  {
    topics: ["SSE", "expiry"],
    name: "waiting live readers keep a stream with a TTL alive",
    async run({ pico, target, newName }) {
      if (target.sseSeconds > 10) return;
      const name = newName();
      await pico.put(name, { ...TEXT, "pico-ttl": "1" });
      const response = await pico.events(`${name}?live=sse`, () => false);
      equal(response.isEnded, true, "ended at its maximum duration");
      status(await pico.head(name), 200, "HEAD");
    },
  },
];

/** Gives the reader time to start waiting. No case depends on the delay: either order must have the same result. */
async function soon<T>(run: () => Promise<T>): Promise<T> {
  const startedMs = performance.now();
  await Bun.sleep(100);
  const result = await run();
  const elapsedMs = Math.round(performance.now() - startedMs);
  if (elapsedMs > WRITE_MS_MAX) throw new SlowMachineError(`the write took ${elapsedMs} ms, so the reader may have timed out first`);
  return result;
}

type Poster = { post(name: string, body: string, headers?: Record<string, string>): Promise<unknown> };

function appendSoon(pico: Poster, name: string, body: string): Promise<unknown> {
  return soon(() => pico.post(name, body));
}

function closeSoon(pico: Poster, name: string): Promise<unknown> {
  return soon(() => pico.post(name, "", { "pico-closed": "true" }));
}
