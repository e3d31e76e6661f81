/** Shows a value from a token or a provider in an error. */
import { escapeControls } from "../../../lib/plain-text.ts";

const CHARACTERS_MAX = 200;

export function quote(value: unknown): string {
  const text = value === undefined ? "missing" : escapeControls(JSON.stringify(value));
  return text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX).toWellFormed()}...` : text;
}
