/** Warns about options that a client's constructor does not know. It cannot reject them, because released versions accepted them. */
import { printWarning } from "./environment.ts";
import type { ClientOptions } from "./options.ts";

export const CLIENT_OPTION_NAMES = ["url", "token", "timeoutMs", "silenceMs", "retry", "seams"] satisfies (keyof ClientOptions)[];
const WARNINGS_MAX = 100;

/** Shared by all clients, because a program may create one for each request. */
const printed = new Set<string>();

/** Prints only names, because a value may be a token. */
export function warnOfUnknownOptions(className: string, options: unknown, names: readonly string[]): void {
  if (typeof options !== "object" || options === null) return;
  for (const name of Object.keys(options)) {
    if (names.includes(name)) continue;
    const warning = `${className} has no option ${JSON.stringify(name)}, and ignores it; use ${names.join(", ")}`;
    if (printed.has(warning) || printed.size >= WARNINGS_MAX) continue;
    printed.add(warning);
    printWarning(warning);
  }
}
