/** The words in which a refusal names the rights that a token lacks. They match what `pico admin tokens issue` takes. */
import { type Matcher, textOf } from "../../domain/auth/matcher.ts";
import type { Permission } from "../../domain/auth/scope.ts";

/** How many of the missing streams and prefixes a refusal lists. A request can name thousands. */
const MISSING_SHOWN_MAX = 10;

/** For example, `the operations read and create`. */
export function describeOperations(permissions: readonly Permission[]): string {
  return `the operation${permissions.length > 1 ? "s" : ""} ${permissions.join(" and ")}`;
}

/** The value of `--stream` or `--prefix` that grants the matcher. */
export function spellingOf(matcher: Matcher): string {
  return "startsWith" in matcher ? `${matcher.startsWith}*` : textOf(matcher);
}

/** For example, `the stream "/a" and the prefix "/a/output/"`. */
export function describeMatchers(matchers: readonly Matcher[]): string {
  const shown = matchers
    .slice(0, MISSING_SHOWN_MAX)
    .map((each) => `the ${"exact" in each ? "stream" : "prefix"} ${JSON.stringify(spellingOf(each))}`);
  const restCount = matchers.length - shown.length;
  return `${shown.join(" and ")}${restCount > 0 ? ` and ${restCount} more` : ""}`;
}
