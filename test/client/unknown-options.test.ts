/** What the clients do with options that they do not know. */
import { expect, test } from "bun:test";
import { type ClientOptions, DurableStreamsClient, type JobListOptions, PicoClient } from "../../src/client/index.ts";

const url = "http://127.0.0.1:1";
const KNOWN = "url, token, timeoutMs, silenceMs, retry, seams";

test.each([
  ["PicoClient", PicoClient, `${KNOWN}, tracing, shareAppends`],
  ["DurableStreamsClient", DurableStreamsClient, KNOWN],
])("%s refuses an unknown option, without showing its value", (name, Client, known) => {
  const message = `${name} has no option "authToken"; use ${known}`;
  expect(() => new Client({ url, authToken: "secret" } as ClientOptions)).toThrow(
    expect.objectContaining({ code: "bad_request", message }),
  );
});

test("the error for a misnamed URL has that name", () => {
  expect(() => new PicoClient({ baseUrl: url } as unknown as ClientOptions)).toThrow('PicoClient has no option "baseUrl"; use url');
});

test("an unknown limit of retries is refused", () => {
  const options = { url, retry: { attempts: 3, totalMs: 1 } } as ClientOptions;
  expect(() => new PicoClient(options)).toThrow('the retry of PicoClient has no option "attempts"; use attemptsMax');
});

test("an unknown filter of dead letters is refused", async () => {
  const letters = new PicoClient({ url }).queue("mail").deadLetters({ error: "timeout" } as JobListOptions);
  await expect(letters.next()).rejects.toThrow('deadLetters has no option "error"; use ');
});

test("known options are accepted", () => {
  const options: Required<ClientOptions> = { url, token: "secret", timeoutMs: 1, silenceMs: 1, retry: {}, seams: {} };
  expect(new DurableStreamsClient(options).stream("/a").name).toBe("/a");
  expect(new PicoClient({ ...options, tracing: {}, shareAppends: false }).stream("/a").name).toBe("/a");
});
