/** Splits libpq's two forms of connection string into names and values. Error messages quote nothing, since any part may be a password. */
import type { PicoError } from "../../lib/errors.ts";

export type ErrorFactory = (why: string) => PicoError;
export type Pair = readonly [name: string, value: string];

export interface ConnectionString {
  /** What a URL gives before its `?`, under libpq's names for those parts. */
  readonly parts: readonly Pair[];
  /** The named parameters, in order. They override `parts`. */
  readonly parameters: readonly Pair[];
}

/** As in libpq, the credentials end at the first `@` before any `/`, so a password may contain `?` and `#`. */
const URL_FORM = /^postgres(?:ql)?:\/\/(?:([^:@/?]*)(?::([^@/]*))?@)?([^@/?#]*)(?:\/([^@/?#]*))?(?:\?(.*))?$/s;
/** libpq reads `user= password=x` as a user named `password=x`, which would then appear in errors. That is rejected here. */
const KEYWORD = /\s*(\w+)\s*=(?!\s+\w+=)\s*(?:'((?:\\.|[^\\'])*)'|((?!')(?:\\.|[^\\\s])*))\s*/gsy;

/** Whether the text starts like `host=db user=pico`. Stray quotes and forms such as `User Id=…;` match too, so that they are not shown. */
export function isKeywordString(text: string): boolean {
  return /^[\w\s"']+=/.test(text);
}

export function splitConnectionString(text: string, invalid: ErrorFactory): ConnectionString {
  return isKeywordString(text) ? { parts: [], parameters: splitKeywords(text, invalid) } : splitUrl(text, invalid);
}

export function removeBackslashes(text: string): string {
  return text.replace(/\\(.)/gs, "$1");
}

function splitKeywords(text: string, invalid: ErrorFactory): Pair[] {
  const matches = [...text.matchAll(KEYWORD)];
  if (matches.map(([whole]) => whole).join("") !== text || text.includes("\0")) {
    throw invalid("expected NAME=VALUE pairs separated by spaces; put a value that contains spaces in single quotes");
  }
  return matches.map(([, name = "", quoted, bare = ""]) => [name, removeBackslashes(quoted ?? bare)]);
}

function splitUrl(text: string, invalid: ErrorFactory): ConnectionString {
  const form = URL_FORM.exec(text);
  if (form === null) {
    throw invalid("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE; percent-encode special characters in the user and password");
  }
  const [, user = "", password = "", authorities = "", dbname = "", query = ""] = form;
  const decode = (encoded: string) => decodePercent(encoded, invalid);
  const hosts = authorities.split(",").map((authority, at) => {
    const [whole, address, name = "", port = ""] = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d*))?$/.exec(authority) ?? [];
    if (whole === undefined) throw invalid(`host ${at + 1} is invalid; expected HOST:PORT or [IPV6]:PORT`);
    return { host: address ?? name, port };
  });
  const [host, port] = [
    hosts.map((each) => each.host).join(),
    hosts.some((each) => each.port) ? hosts.map((each) => each.port).join() : "",
  ];
  const pairs = query.split("&").filter((pair) => pair !== "");
  return {
    parts: Object.entries({ user, password, host, port, dbname }).flatMap(([name, value]) => (value === "" ? [] : [[name, decode(value)]])),
    parameters: pairs.map((pair) => {
      const [name = "", value = ""] = pair.split(/=(.*)/s, 2).map(decode);
      return [name, value];
    }),
  };
}

function decodePercent(encoded: string, invalid: ErrorFactory): string {
  let text: string;
  try {
    text = decodeURIComponent(encoded);
  } catch {
    throw invalid("it contains invalid percent-encoding; write a literal % as %25");
  }
  if (text.includes("\0")) throw invalid("it has a zero byte");
  return text;
}
