/** The names of the options that both clients take. */
import type { ClientOptions } from "../options.ts";
import type { RetryOptions } from "../retry.ts";
import { checkOptionNames } from "./option-names.ts";

const CLIENT_OPTION_NAMES = ["url", "token", "timeoutMs", "silenceMs", "retry", "seams"] satisfies (keyof ClientOptions)[];
const RETRY_OPTION_NAMES = [
  "attemptsMax",
  "totalMs",
  "pauseMsMin",
  "pauseMsMax",
  "onPause",
  "limitWaitMsMax",
  "onLimit",
] satisfies (keyof RetryOptions)[];

/** Throws `bad_request` for an unknown option. `ownNames` are those that only this class takes. */
export function checkClientOptions(className: string, options: ClientOptions, ownNames: readonly string[] = []): void {
  // The transport says what to pass instead.
  if (typeof options !== "object" || options === null) return;
  checkOptionNames(className, options, [...CLIENT_OPTION_NAMES, ...ownNames]);
  checkOptionNames(`the retry of ${className}`, options.retry ?? {}, RETRY_OPTION_NAMES);
}
