/** Returns the reason why a test cannot run on this machine. Throws it if `CI` is set, because every test must run there. */
export function allowSkip(reason: string): string {
  if (process.env.CI !== undefined) throw new Error(`${reason}; CI is set, so the test may not be skipped`);
  return reason;
}
