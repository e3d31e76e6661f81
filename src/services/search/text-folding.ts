/** Finds text whatever its case, and whether an accent is part of its letter or follows it. */

/** Text that is copied from a PDF file often has them. */
export const LIGATURES: typeof FOLDS = [
  ["ﬀ", "ff"],
  ["ﬁ", "fi"],
  ["ﬂ", "fl"],
  ["ﬃ", "ffi"],
  ["ﬄ", "ffl"],
  ["ﬅ", "st"],
  ["ﬆ", "st"],
];

/**
 * The letters in lower case that stand for others, because both have the same capitals in some language. Turkish pairs İ with i and
 * I with ı, and Greek writes capitals without their accents.
 */
const FOLDS: readonly (readonly [letter: string, folded: string])[] = [
  ...LIGATURES,
  ["ß", "ss"],
  ["ſ", "s"],
  ["և", "եւ"],
  ["i\u0307", "i"],
  ["ı", "i"],
  ["ς", "σ"],
  ["\u00b5", "μ"],
  ["ά", "α"],
  ["έ", "ε"],
  ["ή", "η"],
  ["ί", "ι"],
  ["ό", "ο"],
  ["ύ", "υ"],
  ["ώ", "ω"],
  ["ΐ", "ϊ"],
  ["ΰ", "ϋ"],
];

/** Everything that folds to ASCII, other than ASCII itself and the ligatures, by its first character. The three escapes are the Kelvin sign and two Greek marks. */
export const SPELLINGS_OF_ASCII: Readonly<Record<string, readonly string[]>> = {
  s: ["ß", "ẞ", "ſ"],
  i: ["İ", "ı", "i\u0307", "I\u0307"],
  k: ["\u212a"],
  ";": ["\u037e"],
  "`": ["\u1fef"],
};

/** Sorting a run of accents takes quadratic time, so a long text is normalized in parts. */
const PART_LENGTH = 256;
/** What belongs to the letter before it: accents, and the vowels and finals of Korean. */
const REST_OF_LETTER = /[\p{M}\u1160-\u11ff]{0,30}/uy;

/** Two texts that differ only in case or in Unicode's normal form give the same result. */
export function fold(text: string): string {
  return foldWith(FOLDS, text);
}

/** Returns a test for whether the `fold` of a part contains that of the text. It ignores a match in the last `marginLength` characters. */
export function compileContains(text: string): (part: string, marginLength?: number) => boolean {
  const wanted = fold(text);
  // Any other letter cannot be in a match, whether it is folded or not.
  const folds = FOLDS.filter(([letter, folded]) => [...letter, ...folded].some((character) => wanted.includes(character)));
  // Accepting a letter in place of another is much faster than replacing it. The pattern has no repetition, so it cannot backtrack.
  const swaps = folds.filter(([letter, folded]) => letter.length === 1 && folded.length === 1);
  const replacements = folds.filter((each) => !swaps.includes(each));
  const classOf = (unit: string): string => {
    const units = [unit, ...swaps.filter(([, folded]) => folded === unit).map(([letter]) => letter)];
    return `[${units.map(escapeUnit).join("")}]`;
  };
  let pattern: RegExp | undefined;
  return (part, marginLength = 0) => {
    const isAscii = Buffer.byteLength(part) === part.length;
    if (isAscii) {
      const at = part.toLowerCase().indexOf(wanted);
      return at >= 0 && at + wanted.length <= part.length - marginLength;
    }
    const prepared = foldWith(replacements, part);
    pattern ??= new RegExp(wanted.split("").map(classOf).join(""), "g");
    pattern.lastIndex = 0;
    return pattern.test(prepared) && pattern.lastIndex <= prepared.length - marginLength;
  };
}

/** Returns the escape of one UTF-16 code unit, which is the same in JSON and in a regular expression. */
export function escapeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

function foldWith(folds: typeof FOLDS, text: string): string {
  let result = normalize(text.toLowerCase());
  for (const [letter, folded] of folds) if (result.includes(letter)) result = result.replaceAll(letter, folded);
  return result;
}

function normalize(text: string): string {
  let result = "";
  let start = 0;
  while (text.length - start > PART_LENGTH) {
    const cut = start + PART_LENGTH;
    const isInPair = (text.codePointAt(cut - 1) ?? 0) > 0xffff;
    REST_OF_LETTER.lastIndex = isInPair ? cut + 1 : cut;
    REST_OF_LETTER.test(text);
    result += text.slice(start, REST_OF_LETTER.lastIndex).normalize();
    start = REST_OF_LETTER.lastIndex;
  }
  return result + text.slice(start).normalize();
}
