/** The mock is slow, so that you have time to reload the page, press Stop or kill a process. */
import { setTimeout } from "node:timers/promises";

export function pauseBeforeWord(word: string, signal?: AbortSignal): Promise<void> {
  return setTimeout(50 * word.length, undefined, { signal });
}

export function pauseInTool(signal?: AbortSignal): Promise<void> {
  return setTimeout(5000, undefined, { signal });
}
