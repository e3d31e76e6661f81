/** Invariants are checked in production too. A broken one means that the state cannot be trusted, so the node stops. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/** Throws `InvariantError` unless the condition holds. `invariant` states what must be true. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new InvariantError(`broken invariant: ${invariant}`);
}

/** Exhaustiveness check. The compiler proves that it is never reached; if it is, the node stops. */
export function unreachable(value: never): never {
  throw new InvariantError(`unhandled case: ${JSON.stringify(value)}`);
}
