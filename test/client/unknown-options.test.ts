/** What the clients' constructors do with options that they do not know. A warning is printed once in a process, so no two tests share a name. */
import { afterEach, beforeEach, expect, type Mock, spyOn, test } from "bun:test";
import { type ClientOptions, DurableStreamsClient, PicoClient } from "../../src/client/index.ts";

const url = "http://127.0.0.1:1";
const KNOWN = "url, token, timeoutMs, silenceMs, retry, seams";

let warn: Mock<typeof console.warn>;

beforeEach(() => {
  warn = spyOn(console, "warn").mockImplementation(() => {});
});
afterEach(() => warn.mockRestore());

test.each([
  ["PicoClient", PicoClient, `${KNOWN}, tracing, shareAppends`],
  ["DurableStreamsClient", DurableStreamsClient, KNOWN],
])("%s warns once about each unknown option, without its value", (name, Client, known) => {
  const options = { url, authToken: "secret", retries: 3 };
  for (let count = 0; count < 2; count++) expect(new Client(options).stream("/a").name).toBe("/a");
  expect(warn.mock.calls).toEqual([
    [`${name} has no option "authToken", and ignores it; use ${known}`],
    [`${name} has no option "retries", and ignores it; use ${known}`],
  ]);
});

test("a misnamed URL gets its warning before the error for the missing one", () => {
  expect(() => new PicoClient({ baseUrl: url } as unknown as ClientOptions)).toThrow(expect.objectContaining({ code: "bad_request" }));
  expect(warn.mock.calls).toEqual([[expect.stringContaining('"baseUrl"')]]);
});

test("an unknown limit of retries gets a warning too", () => {
  new PicoClient({ url, retry: { attempts: 3, totalMs: 1 } } as ClientOptions);
  expect(warn.mock.calls).toEqual([
    [expect.stringContaining('the retry of PicoClient has no option "attempts", and ignores it; use attemptsMax')],
  ]);
});

test("known options get no warning", () => {
  const options: Required<ClientOptions> = { url, token: "secret", timeoutMs: 1, silenceMs: 1, retry: {}, seams: {} };
  new DurableStreamsClient(options);
  new PicoClient({ ...options, tracing: {} });
  expect(warn.mock.calls).toEqual([]);
});
