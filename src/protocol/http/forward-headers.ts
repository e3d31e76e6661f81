/**
 * What a node writes into a request that it passes on to the owner of a stream, and what that one believes: the
 * cluster's secret proves that a node of the cluster wrote it. Without the secret the marks are a client's words, and
 * mean nothing.
 */
import { timingSafeEqual } from "node:crypto";
import { utf8Encoder } from "../../lib/bytes.ts";
import { type Exchange, type ForwardMark, type HeaderRecord, reachedAt } from "./exchange.ts";

/** Lower case. None of them is passed on as a client sent it. */
export const FORWARD_HEADERS = {
  /** The cluster's secret. */
  secret: "pico-forwarded",
  /** Where the client reached the node that passes on: `http://host:port`, with the path that the protocol is served below. */
  base: "pico-forwarded-base",
  /** Origin whose pages may read the answer, as the node that passes on judged. */
  origin: "pico-forwarded-origin",
} as const;

const BASE_FORM = /^([a-z]+:\/\/[^/]+)?(\/.*)?$/;

export class ForwardMarks {
  /** `secret`: null while it is not known. */
  constructor(private readonly secret: () => string | null) {}

  /** Null: a client's own request. */
  read(headers: HeaderRecord): ForwardMark | null {
    const given = headers[FORWARD_HEADERS.secret];
    if (given === undefined || !this.#isSecret(given)) return null;
    const [, reached, basePath = ""] = BASE_FORM.exec(headers[FORWARD_HEADERS.base] ?? "") ?? [];
    return { reachedAt: reached ?? null, basePath, allowOrigin: headers[FORWARD_HEADERS.origin] ?? null };
  }

  /** Null while the secret is not known. */
  write(exchange: Exchange): Readonly<Record<string, string>> | null {
    const secret = this.secret();
    if (secret === null) return null;
    const base = (reachedAt(exchange) ?? "") + exchange.basePath;
    return {
      [FORWARD_HEADERS.secret]: secret,
      ...(base === "" ? {} : { [FORWARD_HEADERS.base]: base }),
      ...(exchange.allowOrigin === null ? {} : { [FORWARD_HEADERS.origin]: exchange.allowOrigin }),
    };
  }

  /** Takes as long for every wrong one of the length, so that nobody finds it letter by letter. */
  #isSecret(given: string): boolean {
    const secret = this.secret();
    if (secret === null) return false;
    const [expected, found] = [utf8Encoder.encode(secret), utf8Encoder.encode(given)];
    return expected.length === found.length && timingSafeEqual(expected, found);
  }
}
