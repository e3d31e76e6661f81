/** How the model reports that the product differs from it. */

export class Difference extends Error {
  /** Differences with the same `law` count as one fault, so that shortening a sequence does not drift to another. */
  constructor(
    readonly law: string,
    details: string,
  ) {
    super(`${law}: ${details}`);
  }
}

export function fail(law, details): never {
  throw new Difference(law, details);
}

export function expectEqual(law, subject, actual, expected) {
  if (Bun.deepEquals(actual, expected)) return;
  fail(law, `${subject}: expected ${JSON.stringify(expected)}, got ${JSON.stringify(actual)}`);
}
