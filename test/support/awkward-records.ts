/** Records that a file format can easily change or lose. */
import type { NewRecord } from "../../src/engine/records/record.ts";
import { utf8Encoder } from "../../src/lib/bytes.ts";

const text = (value: string) => utf8Encoder.encode(value);
const INVALID_UTF8 = Uint8Array.of(0xff, 0x00, 0xc3);

/** Valid JSON, spelled so that parsing and printing would change it. */
export const JSON_BODIES = [
  '{"customer":"ada","total":12345678901234567890.10}',
  '{ "customer" : "bob", "emoji": "\\ud83d\\ude00", "text": "\\\\ud800" }',
  '{\r\n  "customer": "ada"\n}\n',
  '"a string"',
  "null",
  " 7 ",
  '[{"value":"}\\",:"}]',
].map(text);

/** Text that a query engine would reject as JSON. */
export const NOT_JSON_BODIES = ["", "{oops", '\ufeff{"a":1}', '"\\ud800"', `${"[".repeat(300)}${"]".repeat(300)}`, "a\u0000b\r\n"].map(
  text,
);

export const AWKWARD_RECORDS: readonly NewRecord[] = [
  ...[...JSON_BODIES, ...NOT_JSON_BODIES].map((body, at) => ({ key: text(`k${at}`), headers: [], body })),
  { key: null, headers: [], body: null },
  { key: text(""), headers: [{ name: "", value: text("") }], body: INVALID_UTF8 },
  {
    key: INVALID_UTF8,
    headers: [
      { name: "trace", value: text("a") },
      { name: "empty", value: null },
      { name: "trace", value: INVALID_UTF8 },
      { name: "größe", value: text("\ufeffnull") },
    ],
    body: text("true"),
  },
  { key: text('\ufeff"null"'), headers: [], body: text("0") },
];
