/**
 * Turns what a step's function has returned into JSON, as for a job's result, and back. The function has already had its effect, and
 * rejecting its value makes the job a dead letter. So a value is rejected only if it is too large, or if JSON would misrepresent it.
 */

import { isObject } from "../../../../lib/encoding/json-value.ts";
import { utf8LengthOf } from "../../../../lib/encoding/utf8-length.ts";
import { ERROR_MARK, STEP_VALUE_BYTES_MAX, type StoredError } from "../../../../wire/jobs.ts";
import { isPlainObject } from "../../../core/arguments/input.ts";
import { formatJson } from "../../../core/arguments/json-input.ts";
import { isStreamError } from "../../../core/errors/stream-error.ts";
import type { Delivery } from "../../core/delivery.ts";
import { errorText } from "../../core/error-text.ts";
import { JobError } from "../../core/job-error.ts";
import { PermanentError } from "../../core/message.ts";
import { errorAt, type Members, restoreReturned, toReturnedMember } from "../../core/returned-values.ts";
import { fromStoredError, StepError } from "../../core/step-error.ts";
import { permanentStepError } from "../core/step-checks.ts";
import { lostGettersWarning } from "../core/step-warnings.ts";

const PROBLEM = "has run, but its value cannot be stored";

type ErrorDetails = Partial<Pick<StepError, "step" | "attempts"> & Pick<JobError, "reason" | "outcome" | "child"> & { permanent: boolean }>;

export class StepValues {
  /** The prototypes that have been searched for getters, so that a worker warns of each class once. */
  readonly #seenPrototypes = new WeakSet<object>();

  /** Returns JSON text, or undefined if the function has returned nothing. Throws a `PermanentError`. */
  encode(name: string, value: unknown, delivery: Delivery): string | undefined {
    if (value === undefined) return undefined;
    const lostGetters: string[] = [];
    let json: string;
    try {
      json = formatJson(value, (holder, member, memberName) => {
        const converted = toReturnedMember(holder, member, memberName);
        const error = errorAt(holder, member, memberName);
        if (error !== undefined)
          return { ...(converted as Members), [ERROR_MARK]: true, ...(error instanceof PermanentError && { permanent: true }) };
        if (isInstance(member) && converted === member) lostGetters.push(...this.#gettersIfNewClass(member));
        return converted;
      });
    } catch (error) {
      throw permanentStepError(name, `${PROBLEM}: ${isStreamError(error) ? error.message : errorText(error)}`);
    }
    const sizeBytes = utf8LengthOf(json);
    if (sizeBytes > STEP_VALUE_BYTES_MAX) {
      throw permanentStepError(
        name,
        `${PROBLEM}: it has ${sizeBytes} bytes as JSON, and the limit is 1 MiB; store it elsewhere, and return a reference`,
      );
    }
    if (lostGetters.length > 0) delivery.warn(lostGettersWarning(name, [...new Set(lostGetters)]));
    return json;
  }

  /** Returns the names of the getters that JSON leaves out of this instance, or nothing if its class has been checked before. */
  #gettersIfNewClass(instance: object): string[] {
    const prototype = Object.getPrototypeOf(instance);
    if (this.#seenPrototypes.has(prototype)) return [];
    this.#seenPrototypes.add(prototype);
    const stored = new Set(Object.keys(instance));
    return gettersOf(instance).filter((getter) => !stored.has(getter));
  }
}

/** Returns what the handler gets for a stored value. It changes the parsed value in place. */
export function restoreStepValue(value: unknown): unknown {
  return restoreReturned(value, restoreError);
}

/** The handler must get an error again, or it would take a failure in a list for a result. Other data may have the mark by chance. */
function restoreError(members: Members): Error | undefined {
  if (members[ERROR_MARK] !== true || !isStoredError(members)) return undefined;
  const { message, cause = members, step, attempts, reason, outcome, child, permanent } = members as StoredError & ErrorDetails;
  if (reason !== undefined) return new JobError({ type: reason, error: message, ...(outcome !== undefined && { outcome }) }, child);
  if (step !== undefined) return new StepError(step, { attempt: attempts ?? 1, error: cause });
  const error = fromStoredError(members);
  return permanent === true ? Object.setPrototypeOf(error, PermanentError.prototype) : error;
}

function isStoredError(value: unknown): value is StoredError {
  if (!isObject(value) || typeof value.name !== "string" || typeof value.message !== "string") return false;
  return value.cause === undefined || isStoredError(value.cause);
}

function isInstance(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !isPlainObject(value);
}

/** Returns the names of the value's getters, including inherited ones, apart from those of `Object` itself. */
function gettersOf(value: object): string[] {
  const prototype = Object.getPrototypeOf(value);
  if (prototype === null) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(value)).flatMap(([name, { get }]) => (get === undefined ? [] : [name]));
  return [...own, ...gettersOf(prototype)];
}
