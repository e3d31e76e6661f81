/** Says where a text stops being JSON. The browser's own message differs between browsers, and is worded for programmers. */

/** Returns null for valid JSON, and otherwise the end of a sentence, such as "is not JSON at line 2, column 7". */
export function findJsonProblem(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    const [, line, column] = /\bline (\d+) column (\d+)\b[^"]*$/.exec(error.message) ?? [];
    return line === undefined ? "is not JSON" : `is not JSON at line ${line}, column ${column}`;
  }
}
