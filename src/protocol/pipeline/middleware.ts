/**
 * What a request passes before a protocol looks at it: whether its page may talk to us, what stream it
 * names, and who serves that. Decided before the body is read and before the method is looked at (Pico 1.1).
 */
import { InvariantError } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { dropBody, type Exchange, type HeaderRecord, openExchange } from "../http/exchange.ts";
import type { ForwardMarks } from "../http/forward-headers.ts";
import type { RequestHandler } from "../http/listener.ts";
import { judgeOrigin, makeOriginPolicy, type OriginPolicy, type OriginVerdict } from "../http/origin-policy.ts";
import type { RequestObserver } from "../http/request-stats.ts";
import { toRefusal } from "../wire/error-table.ts";
import type { ProtocolSettings } from "./context.ts";
import { ownedElsewhere } from "./owner-routing.ts";

export function originPolicyOf(settings: ProtocolSettings): OriginPolicy {
  const { pico, durableStreams, admin } = settings.advertisedUrls;
  return makeOriginPolicy({
    originFlag: "--cors-origin",
    corsOrigins: settings.corsOrigins,
    allowedHosts: settings.allowedHosts,
    advertisedUrls: [pico, durableStreams, admin].filter((url) => url !== null),
  });
}

/**
 * Judges the page that a request comes from, and notes in the exchange which origin may read the answer. What another
 * node passes on was judged there, by the host and origin that its client named.
 */
export function judgeExchange(policy: OriginPolicy, exchange: Exchange, marks?: ForwardMarks): OriginVerdict {
  exchange.forwarded = marks?.read(exchange.headers) ?? null;
  if (exchange.forwarded !== null) {
    exchange.allowOrigin = exchange.forwarded.allowOrigin;
    return { isAllowed: true, allowOrigin: exchange.allowOrigin };
  }
  const origin = exchange.headers.origin;
  const fetchSite = exchange.headers["sec-fetch-site"];
  const isUnmarkedBrowser = isFromUnmarkedBrowser(exchange.headers);
  const verdict = judgeOrigin(policy, { origin, fetchSite, isUnmarkedBrowser, authority: exchange.authority });
  if (verdict.isAllowed) exchange.allowOrigin = verdict.allowOrigin;
  return verdict;
}

/**
 * Browsers send `Accept-Language` with every request: a page may change it, and cannot leave it out. Node's `fetch`
 * sends one too, with a `Sec-Fetch-Mode` that no page can add and that no browser sends to a plain HTTP name.
 */
function isFromUnmarkedBrowser(headers: HeaderRecord): boolean {
  return headers["accept-language"] !== undefined && headers["sec-fetch-mode"] === undefined;
}

export function methodNotAllowed({ method }: Exchange): PicoError {
  return new PicoError("method_not_allowed", `method ${method} has no meaning here`);
}

/** Answers an exchange. */
export type ExchangeHandler = (exchange: Exchange) => MaybePromise<Response>;

export interface RefusingOptions {
  /** Is told of broken invariants, and ends the node. */
  readonly onInvariantBroken?: (error: InvariantError) => void;
  /** Asked for another answer where the stream turns out to be another node's; rejects with what is to be worded. */
  readonly again?: (exchange: Exchange, error: unknown) => Promise<Response>;
}

/** A handler whose errors, thrown at once or later, `refuse` words. */
export function refusing(
  handle: ExchangeHandler,
  refuse: (exchange: Exchange, error: unknown) => Response,
  { onInvariantBroken, again }: RefusingOptions = {},
): ExchangeHandler {
  return (exchange) => {
    const refused = (error: unknown): MaybePromise<Response> => {
      if (again !== undefined && ownedElsewhere(error) !== null) return again(exchange, error).catch(worded);
      return worded(error);
    };
    const worded = (error: unknown) => {
      exchange.error = error;
      if (error instanceof InvariantError) onInvariantBroken?.(error);
      return refuse(exchange, error);
    };
    const leave = (answer: Response) => {
      dropBody(exchange);
      return mayLeave(exchange, answer) ? answer : hold(exchange, answer, worded);
    };
    const leaveRefused = (error: unknown) => {
      const answer = refused(error);
      return answer instanceof Promise ? answer.then(leave) : leave(answer);
    };
    try {
      const answer = handle(exchange);
      return answer instanceof Promise ? answer.then(leave, leaveRefused) : leave(answer);
    } catch (error) {
      return leaveRefused(error);
    }
  };
}

/**
 * The last look before an answer goes to the socket: this process may have stood still since it was made. What sends
 * elsewhere, or says that something failed, tells nothing that an owner knows.
 *
 * What the request has done stays done, whoever owns the stream since. Clients take a 503 for a word that nothing was, and
 * would append the same again: so such an answer, and one that leaves it open, goes out as it is.
 */
function mayLeave({ gate, method }: Exchange, { status }: Response): boolean {
  if (gate === null || status >= 500 || (status >= 300 && status < 400 && status !== 304)) return true;
  const isDone = status < 300 && (method === "POST" || method === "DELETE" || status === 201);
  return isDone || gate.isOpen;
}

async function hold({ gate }: Exchange, answer: Response, refused: (error: unknown) => Response): Promise<Response> {
  try {
    await gate?.whenOpen();
    return answer;
  } catch (error) {
    // A body that nobody will take: its source ends.
    await answer.body?.cancel().catch(() => {});
    return refused(error);
  }
}

/** Tells `observer` of each answer of a handler that throws nothing. */
export function watched(
  handler: ExchangeHandler,
  clock: Pick<Clock, "monotonicMs">,
  observer: RequestObserver | undefined,
): ExchangeHandler {
  if (observer === undefined) return handler;
  return (exchange) => {
    const startedMs = clock.monotonicMs();
    const note = (answer: Response) => {
      tell(observer, exchange, answer, clock.monotonicMs() - startedMs);
      return answer;
    };
    const answer = handler(exchange);
    return answer instanceof Promise ? answer.then(note) : note(answer);
  };
}

/** The answer stands before anybody is told of it, and goes out whatever the observer does (FAULTS A5). */
function tell(observer: RequestObserver, exchange: Exchange, { status }: Response, durationMs: number): void {
  try {
    observer.answered(exchange.operation, status, durationMs);
    if (exchange.error !== undefined) observer.refused(toRefusal(exchange.error).errorCode);
  } catch {
    // A count is lost, which is all that an observer may cost.
  }
}

/** A handler of exchanges for a listener. */
export function withExchange(handler: ExchangeHandler): RequestHandler {
  return (request, server) => handler(openExchange(request, server));
}
