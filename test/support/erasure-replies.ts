/** The responses of `/_sys/erase/{name}`, for tests that choose how an erasure goes on. A real one takes over a minute to be gone. */
import type { ErasureStatus } from "../../src/wire/erasure.ts";

export const STARTED: ErasureStatus = {
  id: 40,
  historyTag: "7-0",
  startedAtMs: Date.parse("2030-01-02T03:04:05Z"),
  milestone: "started",
  stage: "records",
  keyCount: 1,
  recordCount: 0,
  note: "",
  isFailing: false,
  reached: [],
  unreached: ["backups"],
};
export const UNREADABLE: ErasureStatus = { ...STARTED, milestone: "unreadable", stage: "store", recordCount: 3 };
export const GONE: ErasureStatus = { ...UNREADABLE, milestone: "gone", stage: "done" };

/** A status, an error response, or an error of the connection. */
export type Reply = ErasureStatus | Response | Error;

export function rejection(status: number, error: string, subcode: string): Response {
  const headers = { "cache-control": "no-store", "pico-subcode": subcode, ...(status === 503 && { "retry-after": "1" }) };
  return Response.json({ error, message: subcode }, { status, headers });
}

/** Gives one reply to each request, in order. */
export class ErasureReplies {
  readonly methods: string[] = [];
  readonly queries: string[] = [];
  /** The keys of each POST, with one character for each byte. */
  readonly sentKeys: string[][] = [];
  readonly #replies: Reply[];

  constructor(replies: readonly Reply[]) {
    this.#replies = [...replies];
  }

  async respond(request: Request): Promise<Response> {
    this.methods.push(request.method);
    this.queries.push(new URL(request.url).search);
    if (request.method === "POST") {
      const { keys_b64: keys } = (await request.json()) as { keys_b64: string[] };
      this.sentKeys.push(keys.map((key) => atob(key)));
    }
    const reply = this.#replies.shift() ?? rejection(400, "bad_request", "one request too many");
    if (reply instanceof Error) throw reply;
    return reply instanceof Response ? reply : Response.json(reply);
  }
}
