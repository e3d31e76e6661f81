/** The words with which the error of a failed or aborted call says what became of its data. */

export function describeOutcome(isOutcomeUnknown: boolean): string {
  return isOutcomeUnknown ? "something may have been stored or changed" : "nothing was stored by this request";
}
