/** Stream creation, settings and expiry. */

import { eventually } from "../../../support/eventually.ts";
import { equal, isTrue, rejected, status } from "../expect.ts";
import type { CaseList } from "../suite.ts";

const TEXT = { "content-type": "text/plain" };

export const createCases: CaseList = [
  {
    topics: ["create"],
    name: "a create is 201 with Location, type and sequence; a repeat is 200 without Location",
    async run({ pico, newName }) {
      const name = newName();
      const type = "text/plain; charset=utf-8";
      const created = await pico.put(name, { "content-type": type });
      status(created, 201);
      equal(created.headers.get("location"), name, "Location");
      equal(created.headers.get("content-type"), type, "Content-Type");
      equal(created.headers.get("pico-next-seq"), "0", "Pico-Next-Seq");
      equal(created.headers.get("pico-closed"), null, "Pico-Closed");
      equal(created.text, "", "body");
      const again = await pico.put(name, { "content-type": "TEXT/plain" });
      status(again, 200);
      equal(again.headers.get("location"), null, "Location of the repeat");
      equal(again.headers.get("content-type"), type, "the stored type");
    },
  },
  {
    topics: ["create"],
    name: "a missing or empty content type defaults to application/octet-stream",
    async run({ pico, newName }) {
      const name = newName();
      equal((await pico.rawRequest("PUT", name)).status, 201, "PUT");
      equal((await pico.head(name)).headers.get("content-type"), "application/octet-stream", "type");
      const other = newName();
      equal((await pico.rawRequest("PUT", other, { "content-type": "" })).status, 201, "PUT with an empty type");
      equal((await pico.head(other)).headers.get("content-type"), "application/octet-stream", "type");
    },
  },
  {
    topics: ["create"],
    name: "a create with a different type, TTL, expiry or closed flag is 409",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, { ...TEXT, "pico-ttl": "100" });
      status(await pico.put(name, { ...TEXT, "pico-ttl": "100" }), 200, "equal settings");
      for (const headers of [
        { "content-type": "application/json", "pico-ttl": "100" },
        { ...TEXT, "pico-ttl": "101" },
        TEXT,
        { ...TEXT, "pico-expires-at": "2100-01-01T00:00:00Z" },
        { ...TEXT, "pico-ttl": "100", "pico-closed": "true" },
      ]) {
        rejected(await pico.put(name, headers), 409, "conflict", JSON.stringify(headers));
      }
    },
  },
  {
    topics: ["create", "match, close and trim"],
    name: "a repeated create is compared with the stream's current closed flag",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      await pico.post(name, "", { "pico-closed": "true" });
      rejected(await pico.put(name, TEXT), 409, "conflict", "creating it as open after the close");
      const response = await pico.put(name, { ...TEXT, "pico-closed": "true" });
      status(response, 200);
      equal(response.headers.get("pico-closed"), "true", "Pico-Closed");
    },
  },
  {
    topics: ["create"],
    name: "a TTL and an expiry time are mutually exclusive",
    async run({ pico, newName }) {
      const response = await pico.put(newName(), { "pico-ttl": "5", "pico-expires-at": "2100-01-01T00:00:00Z" });
      rejected(response, 400, "bad_request");
    },
  },
  {
    topics: ["create"],
    name: "a stream can be created closed",
    async run({ pico, newName }) {
      const name = newName();
      const response = await pico.put(name, { ...TEXT, "pico-closed": "true" });
      status(response, 201);
      equal(response.headers.get("pico-closed"), "true", "Pico-Closed");
      rejected(await pico.post(name, "x"), 409, "closed");
    },
  },
  {
    topics: ["create"],
    name: "a body on PUT is the first record, and is ignored if the stream exists",
    async run({ pico, newName }) {
      const name = newName();
      const response = await pico.put(name, TEXT, "first");
      status(response, 201);
      equal(response.headers.get("pico-next-seq"), "1", "Pico-Next-Seq");
      const again = await pico.put(name, TEXT, "ignored");
      status(again, 200);
      equal(again.headers.get("pico-next-seq"), "1", "Pico-Next-Seq of the repeat");
      equal(
        (await pico.records(name)).map(({ body }) => body),
        ["first"],
        "records",
      );
    },
  },
  {
    topics: ["create", "append"],
    name: "a batch body on PUT creates several records; an invalid one creates no stream",
    async run({ pico, newName }) {
      const name = newName();
      const batch = { "content-type": "application/vnd.picomq.batch+json" };
      rejected(await pico.put(name, batch, '{"records":[]}'), 400, "bad_request");
      status(await pico.head(name), 404, "HEAD after the rejection");
      const response = await pico.put(name, { ...batch, "pico-closed": "true" }, '{"records":[{"body":"a"},{"body":"b"}]}');
      status(response, 201);
      equal(response.headers.get("pico-next-seq"), "2", "Pico-Next-Seq");
      equal(response.headers.get("pico-closed"), "true", "Pico-Closed");
    },
  },
  {
    topics: ["create"],
    name: "concurrent identical creates return one 201 and otherwise 200, and each caller can append immediately",
    async run({ pico, newName }) {
      const name = newName();
      const statuses = await Promise.all(
        Array.from({ length: 16 }, async () => {
          const created = await pico.put(name, TEXT);
          isTrue((await pico.post(name, "x")).status === 200, "an append right after it");
          return created.status;
        }),
      );
      equal(
        statuses.toSorted((left, right) => right - left),
        [201, ...Array(15).fill(200)],
        "statuses",
      );
    },
  },
  {
    topics: ["expiry"],
    name: "an expired stream is 404 for every method, and a new stream with its name starts at 0",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, { ...TEXT, "pico-ttl": "1" }, "old");
      await eventually(async () => (await pico.head(name)).status === 404);
      status(await pico.get(name), 404, "GET");
      status(await pico.post(name, "x"), 404, "POST");
      status(await pico.delete(name), 404, "DELETE");
      status(await pico.get(`${name}?live=sse`), 404, "SSE");
      equal(((await pico.get(`/?prefix=${encodeURIComponent(name)}`)).json() as { items: unknown[] }).items, [], "list");
      const created = await pico.put(name, TEXT);
      status(created, 201, "PUT");
      equal(created.headers.get("pico-next-seq"), "0", "Pico-Next-Seq");
      equal(await pico.records(name), [], "records");
    },
  },
  {
    topics: ["expiry"],
    name: "reads and appends renew a TTL, HEAD does not",
    async run({ pico, newName }) {
      const [read, appended, headed] = [newName(), newName(), newName()];
      for (const name of [read, appended, headed]) await pico.put(name, { ...TEXT, "pico-ttl": "4" });
      const startedMs = Date.now();
      // The TTL leaves room for a busy machine to pause for a second or two.
      while (Date.now() - startedMs < 5000) {
        status(await pico.get(read), 200, "GET");
        status(await pico.post(appended, "x"), 200, "POST");
        await pico.head(headed);
        await Bun.sleep(200);
      }
      await eventually(async () => (await pico.head(headed)).status === 404);
    },
  },
  {
    topics: ["expiry"],
    name: "a past expiry and a TTL of 0 are accepted, and the stream is gone at the next access",
    async run({ pico, newName }) {
      for (const lifetime of [{ "pico-expires-at": "2001-01-01T00:00:00Z" }, { "pico-ttl": "0" }]) {
        const name = newName();
        status(await pico.put(name, lifetime), 201, `PUT with ${JSON.stringify(lifetime)}`);
        status(await pico.head(name), 404, "HEAD");
        status(await pico.get(name), 404, "GET");
        status(await pico.put(name, TEXT), 201, "second PUT");
      }
    },
  },
  {
    topics: ["create"],
    name: "a content type is at most 1,024 characters",
    async run({ pico, newName }) {
      rejected(await pico.put(newName(), { "content-type": `text/${"x".repeat(1020)}` }), 400, "bad_request");
    },
  },
];
