/** Assertions for suites that run outside a test runner. Each error has the expected and the actual value. */
import { dequal } from "dequal";

export function equal(actual: unknown, expected: unknown, what: string): void {
  if (!dequal(actual, expected)) throw new Error(`${what}: expected ${show(expected)}, got ${show(actual)}`);
}

export function isTrue(condition: boolean, what: string): void {
  if (!condition) throw new Error(`assertion failed: ${what}`);
}

export function matches(text: string | null, pattern: RegExp, what: string): void {
  if (text === null || !pattern.test(text)) throw new Error(`${what}: expected ${pattern}, got ${show(text)}`);
}

/** Checks the status. The error includes the start of the body. */
export function status(response: { readonly status: number; readonly text: string }, expected: number, what = "status"): void {
  if (response.status !== expected) throw new Error(`${what}: expected ${expected}, got ${response.status} ${response.text.slice(0, 200)}`);
}

/** Checks that the response is a Pico protocol error with the given status and code. */
export function rejected(
  response: { readonly status: number; readonly text: string; readonly headers: Headers },
  expected: number,
  code: string,
  what = "error response",
): void {
  status(response, expected, what);
  equal(response.headers.get("content-type"), "application/json", `${what}: content type`);
  equal(response.headers.get("cache-control"), "no-store", `${what}: cache-control`);
  equal((JSON.parse(response.text) as { error: unknown }).error, code, `${what}: code`);
}

function show(value: unknown): string {
  return JSON.stringify(value, (_, member: unknown) => (typeof member === "bigint" ? `${member}n` : member));
}
