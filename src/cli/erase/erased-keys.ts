/**
 * Reads the keys of `pico erase` from its flags and files. A key that is misread matches no record, and the command would still print
 * "gone". So text that may not be meant literally is refused, and nothing is trimmed or unquoted.
 */
import { promises as fs } from "node:fs";
import { resolve } from "node:path";
import { utf8Encoder } from "../../lib/bytes.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import { ERASE_BODY_BYTES_MAX, ERASED_KEYS_MAX } from "../../wire/erasure.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { decodeText, readToEnd } from "../framework/text-file.ts";

/** UTF-16 takes twice the bytes. */
const FILE_BYTES_MAX = 2 * ERASE_BODY_BYTES_MAX;
const SHOWN_CHARACTERS_MAX = 80;

/** Text that is probably not the key itself, and the reason. */
type Doubt = readonly [pattern: RegExp, problem: string];

const DOUBTS_IN_FLAG: readonly Doubt[] = [
  // An unquoted variable that is empty leaves `--key` in front of the next flag.
  [/^--[a-z]/, "looks like a flag, so the key may be missing"],
  [/[\r\n]/, "has a line break, but each --key is one key"],
  [/\ufffd/, "is not UTF-8"],
];

const DOUBTS_IN_LINE: readonly Doubt[] = [
  [/^[[{]/, "looks like JSON"],
  [/["“”]|^['‘`]/, "has quotes, as in a CSV file"],
  [/[,;\t]|\s\|\s/, "has a separator, as in a CSV file with several columns"],
  [/[\p{Cc}\p{Cf}]/u, "has an invisible character"],
  [/^\s|\s$/, "has spaces around the key"],
  [/\s\s|[^\S ]/, "has several spaces or an unusual one"],
  [/[\uff01-\uff5e]/, "has full-width letters or digits"],
  [/(^|\s)#(\s|$)/, "looks like a comment"],
  [/^\d+\.(0+|\d+E\+\d+)$/i, "looks like an id that a spreadsheet has turned into a decimal number"],
];

/** Such as `key`, `customer_id`, `Email Address` or `userId`. */
const COLUMN_NAME = /^([a-z]+[ _.-])*(key|id|uuid|e-?mail|address|name|user|customer|account|device)s?$/i;

/** Returns the different keys, or null if the command line names none. Throws `settings`. */
export async function readErasedKeys(values: FlagValues, self: ProgramProcess): Promise<Uint8Array[] | null> {
  const isBase64 = values.isOn("--base64");
  if (!values.isGiven("--key") && !values.isGiven("--file")) return null;
  const keys = new Map<string, Uint8Array>();
  const add = (key: Uint8Array): void => void keys.set(key.toBase64(), key);
  for (const given of values.list("--key")) add(parseKeyFlag(given, isBase64));
  for (const given of values.list("--file")) for (const key of parseKeyFile(given, await readKeyFile(given, self), isBase64)) add(key);
  if (keys.size <= ERASED_KEYS_MAX) return [...keys.values()];
  const message = `there are ${keys.size} keys, the limit is ${ERASED_KEYS_MAX}; split them, and run the command for each part`;
  throw new PicoError("settings", message, { flag: "--file" });
}

function parseKeyFlag(given: RawValue, isBase64: boolean): Uint8Array {
  if (isBase64) {
    const key = decodeBase64(given.text);
    if (key === null) throw invalidFlagValue(given, "is not base64 with padding; pass the key_b64 that pico read --json shows");
    return key;
  }
  const problem = findDoubt(DOUBTS_IN_FLAG, given.text);
  if (problem !== null) throw invalidFlagValue(given, `${problem}; if this is the key, pass it in base64 and add --base64`);
  return utf8Encoder.encode(given.text);
}

async function readKeyFile(given: RawValue, self: ProgramProcess): Promise<string> {
  const reading = given.text === "-" ? readToEnd(self.input, FILE_BYTES_MAX) : readFile(resolve(self.workingDirectory, given.text));
  const bytes = await reading.catch((error: unknown) => {
    throw invalidFlagValue(given, `cannot be read: ${messageOf(error)}`);
  });
  if (bytes === null) throw invalidFlagValue(given, `is too large; list at most ${ERASED_KEYS_MAX} keys, one on each line`);
  const text = decodeText(bytes);
  if (text !== null) return text;
  const problem = "is not UTF-8, nor UTF-16 with a byte order mark";
  throw invalidFlagValue(given, `${problem}; save it as UTF-8 text, or list binary keys in base64 and add --base64`);
}

/** The file may be a pipe, whose size is unknown. */
async function readFile(path: string): Promise<Uint8Array | null> {
  await using file = await fs.open(path);
  return await readToEnd({ read: async (buffer) => (await file.read(buffer, 0, buffer.length, null)).bytesRead }, FILE_BYTES_MAX);
}

function parseKeyFile(given: RawValue, text: string, isBase64: boolean): Uint8Array[] {
  const allLines = text.split(/\r\n|\r|\n/).map((line, index) => ({ line, number: index + 1 }));
  const lines = allLines.filter(({ line }) => line.trim() !== "");
  if (lines.length === 0) throw invalidFlagValue(given, "has no keys; list one on each line");
  return lines.map(({ line, number }, index) => {
    const invalidLine = (problem: string): PicoError =>
      invalidFlagValue(given, `cannot be used: line ${number}, ${JSON.stringify(boundedText(line, SHOWN_CHARACTERS_MAX))}, ${problem}`);
    if (isBase64) {
      const key = decodeBase64(line.trim());
      if (key === null) throw invalidLine("is not base64 with padding; list one key on each line");
      return key;
    }
    const problem = findDoubt(DOUBTS_IN_LINE, line) ?? findDoubtInPlace(line, index, lines.length);
    if (problem === null) return utf8Encoder.encode(line);
    throw invalidLine(`${problem}; list only the keys, one on each line, or if this is a key, use --key or --base64`);
  });
}

function findDoubt(doubts: readonly Doubt[], text: string): string | null {
  return doubts.find(([pattern]) => pattern.test(text))?.[1] ?? null;
}

function findDoubtInPlace(line: string, index: number, lineCount: number): string | null {
  if (index === 0 && COLUMN_NAME.test(line.replace(/(?<=[a-z])(?=[A-Z])/g, " "))) return "looks like the header of a CSV file";
  // `echo $KEYS` joins its words with spaces.
  return lineCount === 1 && line.includes(" ") ? "may be several keys with spaces between them" : null;
}

/** Returns null unless the text is exactly what an encoder writes. Many plain keys are almost base64. */
function decodeBase64(text: string): Uint8Array | null {
  const bytes = Buffer.from(text, "base64");
  return bytes.toString("base64") === text ? bytes : null;
}
