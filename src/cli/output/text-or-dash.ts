/** Shows an empty or missing value in a line of `name=value` pairs. */

export function textOrDash(text: string | null): string {
  return text === null || text === "" ? "-" : text;
}
