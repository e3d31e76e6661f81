/** Warns about options that the client does not know, where it cannot reject them because released versions accepted them. */
import { printWarning } from "../environment.ts";
import type { ClientOptions } from "../options.ts";
import type { RetryOptions } from "../retry.ts";

export const CLIENT_OPTION_NAMES = ["url", "token", "timeoutMs", "silenceMs", "retry", "seams"] satisfies (keyof ClientOptions)[];
const RETRY_OPTION_NAMES = [
  "attemptsMax",
  "totalMs",
  "pauseMsMin",
  "pauseMsMax",
  "onPause",
  "limitWaitMsMax",
  "onLimit",
] satisfies (keyof RetryOptions)[];
const WARNINGS_MAX = 100;

/** Shared by all clients, because a program may create one for each request. */
const printed = new Set<string>();

export function warnOfUnknownOptions(className: string, options: ClientOptions, names: readonly string[]): void {
  warnOfUnknownNames(className, options, names);
  warnOfUnknownNames(`the retry of ${className}`, options?.retry, RETRY_OPTION_NAMES);
}

/** Prints only names, because a value may be a token. */
export function warnOfUnknownNames(owner: string, options: unknown, names: readonly string[]): void {
  if (typeof options !== "object" || options === null) return;
  for (const name of Object.keys(options)) {
    if (names.includes(name)) continue;
    const warning = `${owner} has no option ${JSON.stringify(name)}, and ignores it; use ${names.join(", ")}`;
    if (printed.has(warning) || printed.size >= WARNINGS_MAX) continue;
    printed.add(warning);
    printWarning(warning);
  }
}
