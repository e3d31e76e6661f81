import { expect, test } from "bun:test";
import { ResponseParser } from "../../../src/client/http/response-parser.ts";

const OK = "HTTP/1.1 200 OK\r\n";
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n\r\n`;

function parse(pieces: string[], method = "POST") {
  const parser = new ResponseParser(method);
  const body = Buffer.concat(pieces.flatMap((piece) => parser.push(Buffer.from(piece, "latin1")))).toString("latin1");
  return { parser, status: parser.head?.status, body, isComplete: parser.isComplete, keepsConnection: parser.keepsConnection };
}

test.each([
  ["a length", `${OK}Content-Length: 4\r\n\r\na\r\nb`, 200, "a\r\nb", true],
  ["an empty body", `${OK}content-length:0\r\n\r\n`, 200, "", true],
  ["chunks", `${CHUNKED}A;name=value\r\n0123456789\r\n2\r\n\r\n\r\n0\r\nTrailer: 1\r\n\r\n`, 200, "0123456789\r\n", true],
  ["an interim response", `HTTP/1.1 103 Early Hints\r\nContent-Length: 9\r\n\r\n${OK}Content-Length: 1\r\n\r\na`, 200, "a", true],
  ["no content", "HTTP/1.1 204\r\n\r\n", 204, "", true],
  ["bare line feeds", "HTTP/1.1 503 Busy\nContent-Length: 1\n\na", 503, "a", true],
  ["Connection: close", `${OK}Connection: Upgrade, Close\r\nContent-Length: 1\r\n\r\na`, 200, "a", false],
  ["version 1.0", "HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\na", 200, "a", false],
])("a response with %s is complete at its last byte, wherever it is split", (_title, text, status, body, keepsConnection) => {
  const expected = { status, body, isComplete: true, keepsConnection };
  expect(parse([...text])).toMatchObject(expected);
  for (let at = 0; at < text.length; at++) {
    expect(parse([text.slice(0, at)]).isComplete).toBe(false);
    expect(parse([text.slice(0, at), text.slice(at)])).toMatchObject(expected);
  }
});

test("the end of the connection completes only a body without a length", () => {
  const isCompleteAtEnd = (text) => {
    const { parser } = parse([text]);
    parser.noteEnd();
    return parser.isComplete;
  };
  expect(parse([`${OK}\r\nab`])).toMatchObject({ body: "ab", isComplete: false, keepsConnection: false });
  expect([`${OK}\r\nab`, OK, `${OK}Content-Length: 3\r\n\r\nab`, `${CHUNKED}1\r\na\r\n`].map(isCompleteAtEnd)).toEqual([
    true,
    false,
    false,
    false,
  ]);
});

test("the response to HEAD has no body, whatever its length says", () => {
  expect(parse([`${OK}Content-Length: 7\r\n\r\n`], "HEAD")).toMatchObject({ body: "", isComplete: true, keepsConnection: true });
});

test("a connection with bytes after its response is not used again", () => {
  expect(parse([`${OK}Content-Length: 1\r\n\r\nab`])).toMatchObject({ body: "a", isComplete: true, keepsConnection: false });
});

test("repeated headers are joined, and the spaces around a value are removed", () => {
  expect(parse([`${OK}Vary:  a \r\nvary: b:c\r\n\r\n`]).parser.head?.headers.get("vary")).toBe("a, b:c");
});

test.each([
  ["it has no status line", "SSH-2.0-server\r\n"],
  ["a header has no name", `${OK}value\r\n`],
  ["its Content-Length is not a number", `${OK}Content-Length: 1\r\nContent-Length: 2\r\n\r\n`],
  ["it has both Content-Length and Transfer-Encoding", `${OK}Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n`],
  ["a chunk has no size", `${CHUNKED}-1\r\n`],
  ["a chunk is longer than its size", `${CHUNKED}1\r\nab\r\n`],
  ["its headers exceed 65536 bytes", `${OK}Name: ${"a".repeat(65_536)}`],
])("a response is rejected if %s", (problem, text) => {
  expect(() => parse([text])).toThrow(`the response is not valid HTTP: ${problem}`);
});
