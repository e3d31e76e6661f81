/** The proxy's rule for one scenario. It gives the scenario's failure to the requests of its kind. */
import { type Fault, PASS, type ProxiedRequest } from "../../client/case-stage.ts";
import type { RequestKind, Scenario } from "./scenario.ts";

/** Only requests of that kind have this member. */
const MEMBERS: Readonly<Record<RequestKind, string>> = {
  receive: "receiverId",
  settle: "ack",
  extend: "extend",
  snooze: "snooze",
  step: "step",
  take: "took",
  report: "progress",
  result: "result",
};

export function serverError(status: number, error: string, headers: Record<string, string> = {}): Fault {
  const body = JSON.stringify({ error, message: `injected ${status}` });
  return { kind: "answer", status, body, headers: { "content-type": "application/json", "cache-control": "no-store", ...headers } };
}

export class Injector {
  injectedCount = 0;
  readonly #extended = Promise.withResolvers<Fault>();
  #expiredToken: string | undefined;
  #hasResponded = false;

  constructor(
    private readonly failure: Scenario["failure"],
    private readonly expectsRetry: boolean,
  ) {}

  faultFor(request: ProxiedRequest): Fault | Promise<Fault> {
    const { failure } = this;
    if (request.target === "/extensions") return this.#extended.promise;
    if (failure === undefined || !Buffer.from(request.body).includes(`"${MEMBERS[failure.request]}":`)) return PASS;
    // The rules are for a worker that is running. If its very first request fails, its address may be wrong.
    if (failure.request === "receive" && !this.#hasResponded) {
      this.#hasResponded = true;
      return { kind: "answer", status: 200, body: JSON.stringify({ messages: [], stale: [] }) };
    }
    const token = request.headers.authorization;
    this.#expiredToken ??= token;
    const fails = failure.times === "token" ? token === this.#expiredToken : this.injectedCount < failure.times;
    if (!fails || !this.expectsRetry) this.#extended.resolve({ kind: "answer", status: 200 });
    if (!fails) return PASS;
    this.injectedCount += 1;
    return failure.fault;
  }
}
