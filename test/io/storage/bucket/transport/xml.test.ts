import { expect, test } from "bun:test";
import { readErrorDocument } from "../../../../../src/io/storage/bucket/transport/xml.ts";

test("reads an error document with a byte order mark and character references", () => {
  const fields = "<Code>PermanentRedirect</Code><Message>&#x27;a&#x27; &amp; b</Message><Region>eu-west-1</Region>";
  const body = Buffer.from(`\ufeff<?xml version="1.0" encoding="UTF-8"?>\n<Error>${fields}</Error>`);
  expect(readErrorDocument(body)).toEqual({ code: "PermanentRedirect", message: "'a' & b", region: "eu-west-1" });
});

test.each(["", "Bad Gateway", "<html><body><hr><Code>502</Code></body></html>", "<Error><Code>not a code</Code></Error>"])(
  "finds no code in %j",
  (text) => expect(readErrorDocument(Buffer.from(text)).code).toBeNull(),
);

test.each([
  '\n<?xml version="1.0"?><Error><Code>NoSuchKey</Code></Error>',
  "<Error><Code>NoSuchKey</Code><Resource>/a&b</Resource></Error>",
  "<Error><Code>NoSuchKey</Code><Message>no key a&b</Message></Error>",
  "<Error><Code>NoSuchKey</Code><Key>a\x01b</Key></Error>",
  "<ErrorResponse><Error><Code>NoSuchKey</Code></Error></ErrorResponse>",
])("finds the code in %j", (text) => expect(readErrorDocument(Buffer.from(text)).code).toBe("NoSuchKey"));
