/** Checks the URLs that a client is given, and those that servers name. */
import { redactUrl } from "../../lib/plain-text.ts";
import { describeValue, invalidInput } from "../core/arguments/input.ts";

/** Splits a list of URLs. A comma inside a path stays. */
export function splitUrls(text: string): string[] {
  return text.split(/\s*,\s*(?=https?:)/i);
}

/** Returns each URL of the option `url` without a trailing slash. Throws `bad_request`. */
export function parseServerUrls(given: string | readonly string[]): [string, ...string[]] {
  const [firstText, ...otherTexts] = typeof given === "string" ? splitUrls(given) : [given].flat();
  const first = parseAddress(firstText);
  const others = otherTexts.map((text) => {
    const url = parseAddress(text);
    if (url.protocol === first.protocol && prefixOf(url) === prefixOf(first)) return baseOf(url);
    throw invalidInput(`the server URLs ${first} and ${url} differ in their scheme or path; list only nodes of one cluster`);
  });
  return [baseOf(first), ...others];
}

/** Throws `bad_request`. */
export function parseAddress(text: unknown): URL {
  if (typeof text !== "string" && !(text instanceof URL)) {
    throw invalidInput(`the server URL is ${describeValue(text)}; pass { url: "http://127.0.0.1:4437" }, with your server's address`);
  }
  const url = parseServerUrl(String(text));
  // A list whose later entry lacks its scheme would otherwise pass as one host name.
  if (url?.search === "" && !url.host.includes(",")) return url;
  throw invalidInput(`invalid server URL ${JSON.stringify(redactUrl(String(text)))}: expected a URL such as http://127.0.0.1:4437`);
}

/** Returns null unless it is an `http` or `https` URL without credentials. */
export function parseServerUrl(text: string, base?: string): URL | null {
  const url = URL.canParse(text, base) ? new URL(text, base) : null;
  return url !== null && /^https?:$/.test(url.protocol) && url.username + url.password === "" ? url : null;
}

export function isDowngrade(from: string, to: URL): boolean {
  return from.startsWith("https:") && to.protocol === "http:";
}

/** Returns the path that precedes every stream name. */
export function prefixOf(url: URL): string {
  return url.pathname.replace(/\/+$/, "");
}

export function baseOf(url: URL): string {
  return url.origin + prefixOf(url);
}
