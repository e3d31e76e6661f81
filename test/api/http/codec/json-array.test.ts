/** The Pico listener stores any bytes in a JSON stream, and the Durable Streams listener must still serve valid JSON. */
import { describe, expect, test } from "bun:test";
import { EventReader } from "../../../support/event-stream.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

describe.each([
  ["an empty record is left out", ['{"a":1}', "", '{"a":2}'], [{ a: 1 }, { a: 2 }]],
  ["blank records alone give an empty array", [" \r\n", ""], []],
  ["a byte order mark is dropped", ['\xEF\xBB\xBF{"a":1}', "\xEF\xBB\xBF"], [{ a: 1 }]],
  ["a pretty-printed value stays a value", ['{\r\n  "a": 1\r\n}\r\n'], [{ a: 1 }]],
  ["a truncated value becomes a string", ['{"a":2', "3"], ['{"a":2', 3]],
  ["a record cannot add elements or end the array", ["1,2", "1],[2"], ["1,2", "1],[2"]],
  ["bytes that are not UTF-8 are replaced", ['"caf\xE9"'], ['"caf\uFFFD"']],
  ["a null body is null", [null, "[1]"], [null, [1]]],
])("%s", (_, bodies, expected) => {
  test.each(["", "&live=long-poll", "&live=sse"])("offset=-1%s", async (mode) => {
    const served = await serve("application/json");
    const records = bodies.map((body) => (body === null ? { body } : { body_b64: btoa(body) }));
    await fetch(served.pico, {
      method: "POST",
      headers: { "content-type": "application/vnd.picomq.batch+json" },
      body: JSON.stringify({ records }),
    });
    const url = `${served.durableStreams}?offset=-1${mode}`;
    const text = mode.endsWith("sse") ? (await (await EventReader.open(url)).nextPage())?.data : await (await fetch(url)).text();
    expect(JSON.parse(text ?? "")).toEqual(expected);
  });
});
