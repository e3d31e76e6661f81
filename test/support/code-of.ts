import { isPicoError } from "../../src/lib/errors.ts";

/** Returns the code of the `PicoError` that `run` throws, or null if it succeeds. Rethrows other errors. */
export async function codeOf(run: () => unknown): Promise<string | null> {
  try {
    await run();
    return null;
  } catch (error) {
    if (isPicoError(error)) return error.code;
    throw error;
  }
}
