import { expect, test } from "bun:test";
import { STEP_BYTES } from "../../../src/services/search/byte-search.ts";
import { fold, LIGATURES, SPELLINGS_OF_ASCII } from "../../../src/services/search/text-folding.ts";
import { plainRecord } from "../../engine/records/record-fixtures.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { matching, resultsOf } from "./filter-results.ts";

const escapeUnit = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
const escapeAll = (text: string): string => text.replace(/./gs, escapeUnit);

/** Returns the text in both normal forms, as it is and escaped. */
function formsOf(text: string): string[] {
  const escapeLikePython = (form: string): string => form.replace(/[^ -~]/g, escapeUnit);
  return [text.normalize("NFC"), text.normalize("NFD")].flatMap((form) => [form, escapeLikePython(form), escapeAll(form)]);
}

test.each([
  ["οδός", "ΟΔΟΣ", "οδοσ"],
  ["Οδόσημο", "ΟΔΟΣΗΜΟ"],
  ["İstanbul", "istanbul", "ISTANBUL"],
  ["Diyarbakır", "DİYARBAKIR", "diyarbakir"],
  ["Straße", "STRASSE", "STRAẞE"],
  ["Zürich", "ZÜRICH"],
  ["Việt", "VIỆT"],
  ["Йошкар-Ола", "йошкар-ола"],
  ["한국", "한국"],
  ["\u{10400}\u{1f600}", "\u{10428}\u{1f600}"],
  ["ﬁle", "FILE"],
  ["oﬃce ﬂoor", "OFFICE FLOOR"],
  ["Waſſer", "WASSER", "Waßer"],
  ["Երևան", "ԵՐԵՒԱՆ"],
  ["5 \u00b5m", "5 ΜM"],
])("%s is found in every case, normal form and escaping", (...words) => {
  const bodies = words.flatMap(formsOf).map((form) => `{"a":"(${form})"}`);
  for (const text of words.flatMap((word) => [word, word.normalize("NFD")])) {
    expect(matching({ text }, bodies)).toEqual(bodies);
    expect(matching({ where: [`.a ~ ${text}`] }, bodies)).toEqual(bodies);
  }
});

test("a word that ends in a sigma is found inside a longer one", () => {
  expect(matching({ text: "ΟΔΟΣ" }, ["ΟΔΟΣΗΜΟ", "ΟΔΟ"])).toEqual(["ΟΔΟΣΗΜΟ"]);
});

test.each([
  ["cafe", "café"],
  ["lê", "lệ"],
  ["하", "한"],
  ["か", "が"],
  ["и", "й"],
])("%s is not found in %s, wherever a window ends", (text, word) => {
  const long = formsOf(word).flatMap((form) => [0, 1, 2, 3].map((shift) => " ".repeat(shift) + form.repeat(STEP_BYTES / 2)));
  expect(matching({ text }, [...formsOf(word), ...long])).toEqual([]);
});

test.each(["ᾂᾂᾂᾂᾂᾂᾂᾂ", "한국어", "\u{1f600}é", "İß", "Zürich"])("%s is found wherever a window starts", (text) => {
  for (const form of formsOf(text)) {
    const shifts = Array.from({ length: Buffer.byteLength(form) + 2 }, (_, shift) => shift);
    const bodies = shifts.map((shift) => " ".repeat(STEP_BYTES - shift) + form + " ".repeat(STEP_BYTES / 4));
    expect(matching({ text }, bodies).length).toBe(bodies.length);
  }
});

test("a long text folds as its parts do", () => {
  for (const word of ["e\u0323\u0302", "한".normalize("NFD"), "\u{110a5}\u{110ba}"])
    for (const start of ["", " ", "  ", "   "]) expect(fold(start + word.repeat(1000))).toBe(start + fold(word).repeat(1000));
});

test("every character that folds to ASCII is listed", () => {
  const listed = [...Object.values(SPELLINGS_OF_ASCII).flat(), ...LIGATURES.map(([ligature]) => ligature)];
  const characters = Array.from({ length: 0x20000 - 0x80 }, (_, at) => String.fromCodePoint(0x80 + at));
  const found = characters.filter((character) => /[\0-\x7f]/.test(fold(character)) && !/\p{M}/u.test(fold(character)));
  expect(found.sort()).toEqual(listed.filter(({ length }) => length === 1).sort());
}, 120_000);

test("random text is found in any part of a record that has it, however that is written", () => {
  const random = new SeededRandom(1);
  const letters = [...'sSsiIkKab01 /"\\|\n;ßẞſﬁﬃﬆftİıςΣé\u0307\u0301\u212a\u037e\u{1f600}'];
  const textOf = (length: number): string => Array.from({ length }, () => random.pick(letters)).join("");
  const encode = (letter: string): string => {
    const plain = JSON.stringify(letter).slice(1, -1);
    const escaped = escapeAll(letter);
    return random.pick([plain, plain, plain.replace("/", "\\/"), escaped, escaped.toUpperCase().replaceAll("U", "u")]);
  };
  for (let round = 0; round < 1500; round++) {
    const whole = textOf(1 + random.below(12));
    const folded = [...fold(whole)];
    const start = random.below(folded.length);
    const text = folded.slice(start, start + 1 + random.below(8)).join("");
    if (!fold(whole).includes(fold(text))) continue;
    const records = [whole, [...whole].map(encode).join("")].flatMap((written) => {
      const bytes = Buffer.from(written);
      return [
        plainRecord(bytes),
        { key: bytes, headers: [], body: null },
        { key: null, headers: [{ name: "", value: bytes }], body: null },
      ];
    });
    expect({ whole, text, results: records.flatMap((record) => resultsOf({ text }, [record])) }).toEqual({
      whole,
      text,
      results: records.map(() => "match"),
    });
  }
}, 120_000);

test("text is found at every position of a batch", () => {
  for (const text of ["x", "ab", "aab", "needle"]) {
    const bodies = Array.from({ length: 400 }, (_, at) => "a".repeat(at % 20) + text.toUpperCase() + "b".repeat(Math.floor(at / 20)));
    expect(matching({ text }, bodies)).toEqual(bodies);
    for (const body of bodies) expect(matching({ text }, ["", body, "-"])).toEqual([body]);
  }
});

test("the quick test lets through a key or a header in any script", () => {
  for (const name of ["Straße", "İ", "e\u0301", 'a"\\b', "k"]) {
    const bytes = Buffer.from(name);
    const records = [bytes, Buffer.from(JSON.stringify(name))].map((key) => ({ key, headers: [{ name, value: bytes }], body: null }));
    for (const terms of [{ key: name }, { header: [name] }, { header: [`${name}=${name}`] }])
      expect(resultsOf(terms, records)).toEqual(["match", "match"]);
  }
});
