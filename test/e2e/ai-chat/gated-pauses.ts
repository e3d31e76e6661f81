/** Replaces `src/mock/pauses.ts` in the tests' copy of the example. The mock then waits for the test's `Gate`, and not for time. */

async function pass(point: string, signal: AbortSignal | undefined): Promise<void> {
  await fetch(`${process.env.GATE_URL}?${new URLSearchParams({ point })}`, { signal });
}

export function pauseBeforeWord(word: string, signal?: AbortSignal): Promise<void> {
  return pass(word, signal);
}

export function pauseInTool(signal?: AbortSignal): Promise<void> {
  return pass("(tool)", signal);
}
