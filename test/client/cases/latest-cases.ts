/** Loading the latest value of every key, and following the changes. */

import type { Latest, PicoRecord } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { all, type ClientCase, expectError } from "../client-suite.ts";

function textsOf(records: ReadonlyMap<string, PicoRecord | null>): string[] {
  return Array.from(records, ([key, record]) => `${key}=${record === null ? null : record.text()}`).sort();
}

async function nextTurn(turns: AsyncIterator<Latest>): Promise<{ values: string[]; changes: string[] } | null> {
  const { done, value } = await turns.next();
  return done === true ? null : { values: textsOf(value.values), changes: textsOf(value.changes) };
}

const HISTORY = [
  { key: "a", body: "1" },
  { key: "b", body: "1" },
  { key: "c", body: "" },
  { key: "a", body: "2" },
  { key: "b", body: null },
];

export const latestCases: readonly ClientCase[] = [
  ...(["stream", "topic"] as const).map(
    (kind): ClientCase => ({
      name: `latest: a ${kind} yields its loaded values once, and then each change`,
      async run({ pico, name }) {
        const source = pico[kind](name);
        await (kind === "topic" ? pico.topic(name).create({ partitions: 3, compact: true }) : pico.stream(name).create({ compact: true }));
        await source.append(HISTORY);
        const turns = source.latest({ recordsMax: 1, live: kind === "topic" ? "sse" : "long-poll" });
        equal(await nextTurn(turns), { values: ["a=2", "c="], changes: ["a=2", "c="] }, "the load");
        await source.append({ key: "unknown", body: null });
        await source.append({ key: "b", body: "2" });
        equal(await nextTurn(turns), { values: ["a=2", "b=2", "c="], changes: ["b=2"] }, "a new value");
        await source.append({ key: "a", body: null });
        equal(await nextTurn(turns), { values: ["b=2", "c="], changes: ["a=null"] }, "a deletion");
        await source.close();
        equal(await nextTurn(turns), null, "the end");
      },
    }),
  ),
  {
    name: "latest: an empty stream yields once, records without a key are ignored, and binary keys need decodeKey",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create();
      equal(await nextTurn(stream.latest({ live: "off" })), { values: [], changes: [] }, "empty");
      await stream.append(["no key", { key: Uint8Array.of(0xfe), body: "1" }, { key: Uint8Array.of(0xff), body: "2" }]);
      await expectError(all(stream.latest({ live: "off" })), "bad_request");
      const turns = await all(stream.latest({ live: "off", decodeKey: (key) => key.join() }));
      equal(
        turns.map(({ values }) => textsOf(values)),
        [["254=1", "255=2"]],
        "decoded",
      );
    },
  },
];
