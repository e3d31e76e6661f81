/** Holds back work that must not outlast a restore from the mirror of the command log. */
import { isPicoError, unavailable } from "../../lib/errors.ts";
import type { Mirror } from "./mirror.ts";

/** Resolves once the mirror has the log up to `index`, and otherwise throws `unavailable`, with `waiter` as its subject. */
export async function whenMirrored(mirror: Pick<Mirror, "cover">, index: number, waiter: string): Promise<void> {
  const message = `${waiter} is waiting for the mirror of the command log`;
  const isCovered = await mirror.cover(index).catch((error: unknown) => {
    if (!isPicoError(error)) throw error;
    throw unavailable(message, { cause: error });
  });
  if (!isCovered) throw unavailable(message);
}
