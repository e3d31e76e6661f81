/** The goals of a flood. A goal that is missed must not end the run, which still has to report its figures. */
import { messageOf } from "../../src/lib/errors.ts";
import { eventually } from "../../test/support/eventually.ts";

export const WAIT_SECONDS_MAX = 120;
const PRINTED_ERRORS_MAX = 10;

export interface Check {
  readonly hasPassed: boolean;
  readonly text: string;
}

export async function isReachedInTime(condition: () => boolean | Promise<boolean>): Promise<boolean> {
  try {
    await eventually(condition, WAIT_SECONDS_MAX * 1000, 250);
    return true;
  } catch (error) {
    console.error(messageOf(error));
    return false;
  }
}

/** Prints each check and the first errors. Returns whether all checks have passed and there was no error. */
export function printChecks(checks: readonly Check[], clientErrors: readonly string[]): boolean {
  const all = [...checks, { hasPassed: clientErrors.length === 0, text: `the clients reported ${clientErrors.length} errors` }];
  for (const { hasPassed, text } of all) console.log(`${hasPassed ? "ok" : "FAILED"}: ${text}`);
  for (const error of clientErrors.slice(0, PRINTED_ERRORS_MAX)) console.log(error);
  return all.every(({ hasPassed }) => hasPassed);
}
