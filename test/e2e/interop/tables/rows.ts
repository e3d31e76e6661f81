/** The records that the tests of tables append, and what filters on their columns must find. Each is known by its number `n`. */
import type { Filter } from "./readers.ts";

export const COLUMNS =
  "n:long,page:string,user.id:long,at:timestamp,price:double,even:boolean,tags:json,exact=price:decimal,cents=price:decimal(9,2),day:date,local:timestamp_ntz";
export const ADDED_COLUMNS = `${COLUMNS},country:string`;
const FIRST_SECOND = Date.UTC(2029, 5, 1) / 1000;
const isMisfit = (n: number): boolean => n % 7 === 3;

export function bodyOf(n: number): string {
  const second = FIRST_SECOND + n;
  const at = [second, second * 1000, new Date((second + 7200) * 1000).toISOString().replace("Z", "+02:00")][n % 3];
  const price = isMisfit(n) ? "free" : n / 4;
  return JSON.stringify({
    n,
    page: `/a/path/that/is/longer/than/a/bound/${n % 5}`,
    user: { id: -n },
    at,
    price,
    even: n % 2 === 0,
    tags: [n],
    day: "2030-01-31",
    local: "2030-01-31T12:00:00",
    country: "fr",
  });
}

/**
 * The table has the records below `count`. Those from `addedFrom` on were appended at `addedAtMs` or later, and have the added column.
 * Returns filters, and what `readTable` must return for them.
 */
export function expectationsOf(count: number, addedFrom: number, addedAtMs: number): { filters: Filter[]; results: number[][] } {
  const half = Math.floor(count / 2);
  const timeOf = (ms: number): string => new Date(ms).toISOString().replace("Z", "+00:00");
  const cases: [Filter, (n: number) => boolean][] = [
    [["seq", ">=", 0], () => true],
    [["timestamp", ">=", timeOf(addedAtMs)], (n) => n >= addedFrom],
    [["timestamp", "<", timeOf(addedAtMs)], (n) => n < addedFrom],
    [["at", ">=", timeOf((FIRST_SECOND + half) * 1000)], (n) => n >= half],
    [["page", "=", "/a/path/that/is/longer/than/a/bound/2"], (n) => n % 5 === 2],
    [["user_id", "<", -half], (n) => n > half],
    [["price", "<", 2.5], (n) => n < 10 && !isMisfit(n)],
    [["price", "=", null], isMisfit],
    [["exact", "=", null], isMisfit],
    [["even", "=", true], (n) => n % 2 === 0],
    [["tags", "=", "[4]"], (n) => n === 4],
    [["country", "=", "fr"], (n) => n >= addedFrom],
    [["country", "=", null], (n) => n < addedFrom],
  ];
  const all = Array.from({ length: count }, (_, n) => n);
  const results = cases
    .map(([, matches]) => all.filter(matches))
    .map((found) => [found.length, found.length, found.reduce((sum, n) => sum + n, 0)]);
  return { filters: cases.map(([filter]) => filter), results };
}
