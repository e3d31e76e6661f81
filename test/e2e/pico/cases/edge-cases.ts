/** Errors and limits of the HTTP layer, and stream ownership. */
import { equal, isTrue, matches, rejected, status } from "../expect.ts";
import type { CaseList } from "../suite.ts";

const TEXT = { "content-type": "text/plain" };

export const edgeCases: CaseList = [
  {
    topics: ["errors and limits"],
    name: "an error is JSON with a code and a message, and its next_seq is also in Pico-Next-Seq",
    async run({ pico, newName }) {
      const name = newName();
      await pico.fill(name, ["a"]);
      const response = await pico.post(name, "b", { "pico-match-seq": "0" });
      rejected(response, 412, "match_failed");
      equal((response.json() as { next_seq: number }).next_seq, 1, "next_seq");
      equal(response.headers.get("pico-next-seq"), "1", "Pico-Next-Seq");
    },
  },
  {
    topics: ["errors and limits"],
    name: "a missing stream is 404, with a body for GET and POST but none for HEAD, DELETE and SSE",
    async run({ pico, newName }) {
      const name = newName();
      rejected(await pico.get(name), 404, "not_found", "GET");
      rejected(await pico.post(name, "x"), 404, "not_found", "POST");
      rejected(await pico.post(name, "", { "pico-trim-seq": "1" }), 404, "not_found", "trim");
      rejected(await pico.post(name, "", { "pico-closed": "true" }), 404, "not_found", "close");
      rejected(await pico.get(`${name}?live=long-poll`), 404, "not_found", "long poll");
      for (const response of [await pico.head(name), await pico.delete(name), await pico.get(`${name}?live=sse`)]) {
        status(response, 404);
        equal(
          [response.text, response.headers.get("cache-control")],
          ["", "no-store"],
          "empty body, and the header that distinguishes it from a gateway's 404",
        );
      }
    },
  },
  {
    topics: ["errors and limits"],
    name: "a body over the limit is 413 before it is read, and names the limit",
    async run({ pico, target, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const head = `POST ${name} HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${target.requestBytesMax + 1}\r\n\r\n`;
      const response = await pico.raw(head, /\}/);
      matches(response, /^HTTP\/1\.1 413 /, "status line");
      matches(response, new RegExp(`"error":"internal".*${target.requestBytesMax}`), "body");
      equal((await pico.head(name)).headers.get("pico-next-seq"), "0", "tail");
    },
  },
  {
    topics: ["errors and limits"],
    name: "a chunked body at the limit is accepted, and one byte more is 413",
    async run({ pico, target, newName }) {
      if (target.requestBytesMax > 8 * 1024 * 1024) return;
      const name = newName();
      await pico.put(name, TEXT);
      const send = (size: number) => {
        const body = "x".repeat(size);
        return pico.raw(
          `POST ${name} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n${size.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
          /\r\n\r\n/,
          10_000,
        );
      };
      matches(await send(target.requestBytesMax), /^HTTP\/1\.1 200 /, "at the limit");
      matches(await send(target.requestBytesMax + 1), /^HTTP\/1\.1 413 /, "beyond it");
      equal((await pico.head(name)).headers.get("pico-next-seq"), "1", "tail");
    },
  },
  {
    topics: ["errors and limits", "append"],
    name: "an interrupted upload appends nothing",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const cutAfter = (text: string) => pico.raw(text, null, 300);
      await cutAfter(`POST ${name} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\nonly part of it`);
      await cutAfter(`POST ${name} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n`);
      await pico.post(name, "whole");
      equal(
        (await pico.records(name)).map(({ body }) => body),
        ["whole"],
        "records",
      );
    },
  },
  {
    topics: ["errors and limits"],
    name: "a body in an unknown encoding is rejected with an error that names Content-Encoding",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const response = await pico.post(name, new Uint8Array(Bun.gzipSync("x")), { "content-encoding": "br" });
      rejected(response, 415, "unsupported_encoding");
      matches(response.text, /Content-Encoding/i, "message");
    },
  },
  {
    topics: ["errors and limits"],
    name: "trailers are ignored, and a body with malformed ones is rejected and not appended",
    ownerOnlyReason: "the HTTP runtime of the test's front proxy handles trailers itself",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const head = `POST ${name} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\nTrailer: x\r\n\r\n`;
      matches(await pico.raw(`${head}1\r\na\r\n0\r\nno colon\r\n\r\n`), /^HTTP\/1.1 400 /, "response to malformed trailers");
      matches(await pico.raw(`${head}1\r\nb\r\n0\r\nx: y\r\n\r\n`), /^HTTP\/1.1 200 /, "response");
      const stored = (await pico.records(name)).map(({ body }) => body);
      equal(stored, ["b"], "records");
    },
  },
  {
    topics: ["errors and limits"],
    name: "sequential requests on one connection are appended in order",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (const body of ["a", "b", "c"]) status(await pico.post(name, body), 200, body);
      equal(
        (await pico.records(name)).map(({ body }) => body),
        ["a", "b", "c"],
        "records",
      );
    },
  },
  {
    topics: ["errors and limits"],
    name: "pipelined appends are stored and acknowledged in order",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const one = (body: string) => `POST ${name} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n${body}`;
      const text = await pico.raw(one("a") + one("b") + one("c"), /(pico-start-seq.*){3}/is, 60_000);
      const acked = [...text.matchAll(/pico-start-seq: (\d+)/gi)].map((match) => Number(match[1]));
      const stored = (await pico.records(name)).map(({ body }) => body);
      equal(acked, [0, 1, 2], "acknowledged sequences");
      equal(stored, ["a", "b", "c"], "records");
    },
  },
  {
    topics: ["errors and limits"],
    name: "an unsupported feature is rejected by name, unless the value has no effect",
    async run({ pico, newName }) {
      const name = newName();
      for (const [header, value] of [
        ["Pico-Schema", "s"],
        ["Pico-Kafka-Topic", "t"],
      ] as const) {
        const response = await pico.put(name, { ...TEXT, [header]: value });
        rejected(response, 400, "bad_request", header);
        matches(response.text, new RegExp(header, "i"), "message");
      }
      status(await pico.put(name, { ...TEXT, "pico-partitions": "1", "pico-schema-validate": "false" }), 201, "Pico-Partitions: 1");
      status(await pico.get(`${name}?partition=0`), 200, "partition=0");
      rejected(await pico.get(`${name}?partition=1`), 400, "bad_request", "partition=1");
    },
  },
  {
    topics: ["ownership"],
    name: "the node's own streams and unknown names are served without a redirect",
    async run({ pico, newName }) {
      const name = newName();
      status(await pico.put(name, TEXT), 201, "PUT");
      for (const method of ["GET", "HEAD", "POST", "DELETE"]) {
        const response = await pico.request(method, name, {}, method === "POST" ? "x" : undefined);
        isTrue(response.status < 300, `${method} gave ${response.status}`);
        equal(response.headers.get("location"), null, "Location");
      }
      status(await pico.get(newName()), 404, "unknown name");
    },
  },
  {
    topics: ["ownership", "head, delete and list"],
    name: "any node serves the list",
    async run({ pico }) {
      status(await pico.get("/"), 200);
    },
  },
];
