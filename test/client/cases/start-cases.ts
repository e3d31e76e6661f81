/** Reads that start at a time or at the last records, in both protocols. */

import {
  type DurablePage,
  DurableStreamsClient,
  PicoClient,
  type PicoPage,
  type PicoStream,
  type StartSearch,
} from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { PASS } from "../case-stage.ts";
import { type ClientCase, expectError } from "../client-suite.ts";

function textOf(page: PicoPage | DurablePage): string {
  return "records" in page ? page.records.map((record) => record.text()).join("") : page.text();
}

function connect(protocol: "pico" | "durable", url: string): PicoClient | DurableStreamsClient {
  return protocol === "pico" ? new PicoClient({ url }) : new DurableStreamsClient({ url });
}

/** Appends `a` until the server's clock has advanced, and then `b` and `c`. Returns the time of the first record after the advance. */
async function appendAcrossTick(stream: PicoStream): Promise<number> {
  const first = await stream.append("a");
  for (;;) {
    const { timestampMs } = await stream.append("a");
    if (timestampMs === null || timestampMs === first.timestampMs) continue;
    await stream.append(["b", "c"]);
    return timestampMs;
  }
}

export const startCases: readonly ClientCase[] = (["pico", "durable"] as const).flatMap((protocol): ClientCase[] => [
  {
    name: `${protocol}: a read starts at a time or at the last records`,
    async run(context) {
      const writer = context.pico.stream(context.name);
      await writer.create({ contentType: "text/plain" });
      const stream = context[protocol].stream(context.name);
      const read = async (from: StartSearch) => textOf(await stream.read({ from }));
      equal([await read({ last: 5 }), await read({ since: 0 })], ["", ""], "empty stream");
      const sinceMs = await appendAcrossTick(writer);
      equal([await read({ since: sinceMs }), await read({ since: new Date(sinceMs) })], ["abc", "abc"], "since");
      equal([await read({ last: 2 }), await read({ last: 0 }), await read({ since: sinceMs + 3_600_000 })], ["bc", "", ""], "last");
      await writer.trim((await writer.head()).tail - 1);
      equal([await read({ last: 100 }), await read({ since: 0 })], ["c", "c"], "trimmed");
    },
  },
  {
    name: `${protocol}: after the first page, follow resumes by position across a lost response`,
    async run({ pico, name, proxy }) {
      for (const live of ["long-poll", "sse"] as const) {
        const writer = pico.stream(`${name}/${live}`);
        await writer.create({ contentType: "text/plain" });
        await writer.append(["a", "b", "c"]);
        const { url, requests } = await proxy(protocol, (_, index) => (index === 1 ? { kind: "drop" } : PASS));
        let text = "";
        for await (const page of connect(protocol, url)
          .stream(writer.name)
          .follow({ from: { last: 2 }, live })) {
          if (text === "") await writer.append(["d", "e", "f"], { close: true });
          text += textOf(page);
        }
        equal(text, "bcdef", live);
        equal(
          requests.slice(1).filter(({ target }) => target.includes("last=")),
          [],
          "later requests",
        );
      }
    },
  },
  {
    name: `${protocol}: an invalid start is rejected without a request`,
    async run({ name, proxy }) {
      const { url, requests } = await proxy(protocol, () => PASS);
      const stream = connect(protocol, url).stream(name);
      for (const from of [{ last: -1 }, { last: 1.5 }, { since: new Date("never") }, { since: 1, last: 1 }]) {
        await expectError(stream.read({ from }), "bad_request");
      }
      await expectError(stream.read({ from: { last: 1 }, wait: true }), "bad_request");
      if (protocol === "pico") await expectError(stream.read({ from: -1 }), "bad_request");
      equal(requests.length, 0, "requests");
    },
  },
]);
