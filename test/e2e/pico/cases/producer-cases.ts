/** Idempotent producers. */

import { equal, rejected, status } from "../expect.ts";
import type { HttpResponse, PicoClient } from "../pico-client.ts";
import type { CaseList } from "../suite.ts";

const TEXT = { "content-type": "text/plain" };

function append(
  pico: PicoClient,
  name: string,
  epoch: string,
  seq: string,
  body = "x",
  more: Record<string, string> = {},
): Promise<HttpResponse> {
  const headers = { "pico-producer-id": "p", "pico-producer-epoch": epoch, "pico-producer-seq": seq, ...more };
  return pico.post(name, body, headers);
}

export const producerCases: CaseList = [
  {
    topics: ["producers"],
    name: "consecutive sequences in an epoch are accepted and echoed",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (const seq of ["0", "1", "2"]) {
        const response = await append(pico, name, "3", seq);
        status(response, 200);
        equal([response.headers.get("pico-producer-epoch"), response.headers.get("pico-producer-seq")], ["3", seq], "echo");
        equal(response.headers.get("pico-start-seq"), seq, "Pico-Start-Seq");
      }
    },
  },
  {
    topics: ["producers"],
    name: "a duplicate is 200, writes nothing and returns the last accepted sequence",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      for (const seq of ["0", "1", "2"]) await append(pico, name, "0", seq);
      const response = await append(pico, name, "0", "0", "another body");
      status(response, 200);
      equal(response.headers.get("pico-producer-seq"), "2", "Pico-Producer-Seq");
      equal(response.headers.get("pico-next-seq"), "3", "Pico-Next-Seq");
      equal([response.headers.get("pico-start-seq"), response.headers.get("pico-timestamp")], [null, null], "nothing written");
      equal((await pico.records(name)).length, 3, "records");
    },
  },
  {
    topics: ["producers"],
    name: "a new producer may start in any epoch, but only at sequence 0",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const response = await append(pico, name, "0", "1");
      rejected(response, 400, "bad_request");
      equal([response.headers.get("pico-expected-seq"), response.headers.get("pico-received-seq")], ["0", "1"], "sequences");
      status(await append(pico, name, "77", "0"), 200, "epoch 77");
    },
  },
  {
    topics: ["producers"],
    name: "a newer epoch starts at sequence 0 and fences the older one",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      await append(pico, name, "1", "0");
      rejected(await append(pico, name, "2", "1"), 400, "bad_request", "a new epoch that does not begin at 0");
      status(await append(pico, name, "2", "0"), 200, "the new epoch");
      const response = await append(pico, name, "1", "1");
      rejected(response, 403, "fenced");
      equal(response.headers.get("pico-producer-epoch"), "2", "Pico-Producer-Epoch");
    },
  },
  {
    topics: ["producers"],
    name: "a gap is 409 with the expected and the received sequence",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      await append(pico, name, "0", "0");
      const response = await append(pico, name, "0", "4");
      rejected(response, 409, "sequence_gap");
      equal([response.headers.get("pico-expected-seq"), response.headers.get("pico-received-seq")], ["1", "4"], "sequences");
    },
  },
  {
    topics: ["producers", "value syntax"],
    name: "the three producer headers are required together, must not be empty, and take strict numbers",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const all = { "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
      for (const wrong of [
        { "pico-producer-id": "p" },
        { "pico-producer-epoch": "0", "pico-producer-seq": "0" },
        { "pico-producer-id": "p", "pico-producer-seq": "0" },
        { ...all, "pico-producer-epoch": "-1" },
        { ...all, "pico-producer-seq": "1.5" },
        { ...all, "pico-producer-seq": "00" },
        { ...all, "pico-producer-epoch": "18446744073709551616" },
      ]) {
        rejected(await pico.post(name, "x", wrong), 400, "bad_request", JSON.stringify(wrong));
      }
      for (const empty of Object.keys(all)) {
        const response = await pico.rawRequest("POST", name, { ...all, [empty]: "" }, "x");
        equal(response.status, 400, `empty ${empty}`);
      }
      equal((await pico.head(name)).headers.get("pico-next-seq"), "0", "tail");
    },
  },
  {
    topics: ["producers", "value syntax"],
    name: "epochs are exact up to 2^64-1",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      status(await append(pico, name, "9007199254740992", "0"), 200, "2^53");
      status(await append(pico, name, "9007199254740993", "0"), 200, "2^53+1 is newer");
      const response = await append(pico, name, "9007199254740992", "1");
      rejected(response, 403, "fenced");
      equal(response.headers.get("pico-producer-epoch"), "9007199254740993", "Pico-Producer-Epoch");
      status(await append(pico, name, "18446744073709551615", "0"), 200, "2^64-1");
    },
  },
  {
    topics: ["producers"],
    name: "a request uses one producer sequence, however many records it has",
    async run({ pico, newName }) {
      const name = newName();
      const batch = { "content-type": "application/vnd.picomq.batch+json" };
      await pico.put(name, TEXT);
      await append(pico, name, "0", "0", '{"records":[{"body":"a"},{"body":"b"},{"body":"c"}]}', batch);
      equal((await append(pico, name, "0", "1")).headers.get("pico-start-seq"), "3", "Pico-Start-Seq");
    },
  },
  {
    topics: ["producers", "match, close and trim"],
    name: "a close-only request uses a sequence, and its retry is a duplicate",
    async run({ pico, newName }) {
      const name = newName();
      const close = { "pico-closed": "true" };
      await pico.put(name, TEXT);
      await append(pico, name, "0", "0");
      for (const what of ["close", "repeat"]) {
        const response = await append(pico, name, "0", "1", "", close);
        status(response, 200, what);
        equal([response.headers.get("pico-producer-seq"), response.headers.get("pico-closed")], ["1", "true"], what);
      }
    },
  },
  {
    topics: ["match, close and trim", "producers"],
    name: "after a producer closes a stream, another producer's close is 409 and a close without a producer is 200",
    async run({ pico, newName }) {
      const name = newName();
      const close = { "pico-closed": "true" };
      await pico.put(name, TEXT);
      await append(pico, name, "0", "0", "last", close);
      rejected(await append(pico, name, "0", "0", "", { ...close, "pico-producer-id": "q" }), 409, "closed", "another producer");
      rejected(await append(pico, name, "0", "1", "", close), 409, "closed", "a later sequence");
      status(await append(pico, name, "0", "0", "last", close), 200, "the same request again");
      status(await pico.post(name, "", close), 200, "without a producer");
    },
  },
  {
    topics: ["match, close and trim", "producers"],
    name: "after a close without a producer, a producer's close-only request is 200",
    async run({ pico, newName }) {
      const name = newName();
      const close = { "pico-closed": "true" };
      await pico.put(name, TEXT);
      await pico.post(name, "", close);
      status(await append(pico, name, "0", "0", "", close), 200);
      rejected(await append(pico, name, "0", "0", "data", close), 409, "closed", "with a body");
    },
  },
  {
    topics: ["producers"],
    name: "concurrent copies of one request are written once",
    async run({ pico, newName }) {
      const name = newName();
      await pico.put(name, TEXT);
      const responses = await Promise.all(Array.from({ length: 10 }, () => append(pico, name, "0", "0", "once")));
      equal(
        responses.map((response) => response.status),
        Array(10).fill(200),
        "statuses",
      );
      equal(responses.filter((response) => response.headers.has("pico-start-seq")).length, 1, "written");
      equal((await pico.records(name)).length, 1, "records");
    },
  },
];
