import { describe, expect, test } from "bun:test";
import { AnswerParser, FORWARD_HEAD_BYTES_MAX, MalformedAnswer } from "../../../src/protocol/proxy/response-parser.ts";

const latin1 = (text: string) => Uint8Array.from(Buffer.from(text, "latin1"));

/** What a parser makes of `text` that comes in pieces of `size`. */
function parse(text: string, { size = text.length, isHead = false, isEnded = false } = {}) {
  const parser = new AnswerParser(isHead);
  const parts: string[] = [];
  const bytes = latin1(text);
  for (let at = 0; at < bytes.length; at += size) {
    for (const part of parser.push(bytes.subarray(at, at + size))) parts.push(Buffer.from(part).toString("latin1"));
  }
  if (isEnded) parser.end();
  const { head, isDone, isConnectionKept } = parser;
  return { status: head?.status ?? null, headers: head?.headers ?? [], body: parts.join(""), isDone, isConnectionKept };
}

const ANSWERS = [
  ["a length", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX-A:  b c \t\r\n\r\nhello", "hello"],
  ["chunks", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhel\r\n2;x=y\r\nlo\r\n0\r\nX-T: 1\r\n\r\n", "hello"],
  ["no body", 'HTTP/1.1 204 No Content\r\nETag: "x"\r\n\r\n', ""],
  ["a 304 that tells a length", "HTTP/1.1 304 Not Modified\r\nContent-Length: 10\r\n\r\n", ""],
  ["an interim answer first", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n", ""],
] as const;

describe.each(ANSWERS)("an answer with %s", (_what, text, body) => {
  test.each([1, 2, 3, 7, 1000])("is the same in pieces of %d bytes", (size) => {
    const whole = parse(text);
    expect(whole).toMatchObject({ body, isDone: true, isConnectionKept: true });
    expect(parse(text, { size })).toEqual(whole);
  });

  test("is not done a byte before its end", () => {
    expect(parse(text.slice(0, -1)).isDone).toBe(false);
  });
});

test("names are in lower case, values without the space around them, and no byte of them changes", () => {
  const { headers } = parse("HTTP/1.1 200 OK\r\nX-A: \xc3\xa9|\xe9 \r\nX-a: 2\r\nContent-Length: 0\r\n\r\n");
  expect(headers).toEqual([
    ["x-a", "\xc3\xa9|\xe9"],
    ["x-a", "2"],
    ["content-length", "0"],
  ]);
});

test("the answer to a HEAD ends with its head, whatever length it tells", () => {
  const answer = parse("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n", { isHead: true });
  expect(answer).toMatchObject({ isDone: true, isConnectionKept: true });
});

test("an answer without a length ends with its connection, and only then", () => {
  const text = "HTTP/1.1 200 OK\r\n\r\nall of it";
  expect(parse(text).isDone).toBe(false);
  expect(parse(text, { isEnded: true })).toMatchObject({ body: "all of it", isDone: true, isConnectionKept: false });
  expect(parse("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nall", { isEnded: true }).isDone).toBe(false);
});

test.each(["HTTP/1.1 200 OK\r\nConnection: x, Close\r\nContent-Length: 0\r\n\r\n", "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n"])(
  "a connection that its owner closes is not kept: %j",
  (text) => {
    expect(parse(text)).toMatchObject({ isDone: true, isConnectionKept: false });
  },
);

test.each([
  ["no status line", "HTTP/2 200\r\n\r\n"],
  ["a field without a name", "HTTP/1.1 200 OK\r\n: x\r\n\r\n"],
  ["a field with a space in its name", "HTTP/1.1 200 OK\r\nx y: z\r\n\r\n"],
  ["a folded field", "HTTP/1.1 200 OK\r\nx: y\r\n z\r\n\r\n"],
  ["a length that is no number", "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n"],
  ["two lengths", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n"],
  ["another coding", "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n"],
  ["a chunk without a size", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\r\n"],
  ["a chunk that is too long", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nxy\r\n"],
  ["bytes behind its end", "HTTP/1.1 204 No Content\r\n\r\nx"],
  ["a head without an end", `HTTP/1.1 200 OK\r\nx: ${"y".repeat(FORWARD_HEAD_BYTES_MAX)}`],
])("%s is refused", (_what, text) => {
  expect(() => parse(text)).toThrow(MalformedAnswer);
});
