/**
 * Colours the program's own text for a terminal, and sanitises untrusted text. Records, names and server messages may contain sequences
 * that set the title, fill the clipboard or overwrite earlier output, so these are escaped. Their colours pass through, since logs often
 * have them, and are reset at the end of the line. Files and pipes get every byte unchanged.
 */
import { styleText } from "node:util";
import { utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { escapeCharacter } from "../../lib/plain-text.ts";
import type { Environment } from "./flag-values.ts";

const ESCAPE = "\u001b";
const RESET = `${ESCAPE}[0m`;
/** Control characters and bidirectional overrides. */
const UNSAFE_CHARACTERS = /\p{Cc}|[\u202a-\u202e\u2066-\u2069]/gu;
/** The rest of an escape sequence that sets colours and styles (ECMA-48, SGR). */
const STYLE = /^\[[\d;:]*m/;
const STYLE_LENGTH_MAX = 64;

/** See no-color.org for `NO_COLOR`. */
export function hasColors(environment: Environment, isTerminal: boolean): boolean {
  return isTerminal && (environment.NO_COLOR ?? "") === "" && environment.TERM !== "dumb";
}

export function paint(style: Parameters<typeof styleText>[0], text: string, isColored: boolean): string {
  return isColored ? styleText(style, text, { validateStream: false }) : text;
}

/** Sanitises text of any number of lines. */
export function toTerminalText(text: string): string {
  let isStyled = false;
  return text.replace(UNSAFE_CHARACTERS, (character: string, at: number) => {
    if (character === "\t" || (character === "\r" && text[at + 1] === "\n")) return character;
    if (character === "\n") {
      const end = isStyled ? `${RESET}\n` : "\n";
      isStyled = false;
      return end;
    }
    if (character === ESCAPE && STYLE.test(text.slice(at + 1, at + STYLE_LENGTH_MAX))) {
      isStyled = true;
      return character;
    }
    return escapeCharacter(character);
  });
}

/** Returns the text as one line without styles, for use in messages. */
export function toPlainLine(text: string): string {
  return text.replace(/\s*[\r\n]+\s*/g, " ").replace(UNSAFE_CHARACTERS, escapeCharacter);
}

/** Sanitises UTF-8 `lines` if the output is a terminal. */
export function toOutputLines(lines: Uint8Array, isTerminal: boolean): Uint8Array {
  return isTerminal ? utf8Encoder.encode(toTerminalText(utf8Decoder.decode(lines))) : lines;
}
