/** Random searches, and records that nearly match them. The bodies of a case share a few layouts, and are written in every way. */
import type { NewRecord } from "../../../src/engine/records/record.ts";
import type { FilterTerms } from "../../../src/services/search/record-filter.ts";
import type { SeededRandom } from "../../support/seeded-random.ts";

const WORDS = ["cat", "CAT", "a/b", 'q"t', "Straße", "strasse", "é", "ﬁx", "\u212a7", "k7", "4711", "true", "", " ", "2030-01-31", "n/a"];
const NUMBERS = ["4711", "4.711e3", "47110E-1", "4711.0", "-4711", "0", "7", "1e400", "1896048000"];
const INVALID_VALUES = ["04711", "4711.", "+7", "-", "1e", "tru", "NaN", "-Infinity", '"\\x"', '"\\u12"', '"\t"', '"open', "", "7 7", "7,"];
const NAMES = ["a", "b", "a.b", "0", "1", "é", "a+", ""];
const PATHS = [
  ".a",
  ".b",
  ".a.b",
  ".a.b",
  ".a.a",
  ".b.a",
  '."a.b"',
  ".é",
  ".a+",
  ".a[0]",
  ".a[2]",
  ".a.2",
  ".a.1",
  ".a[1].b",
  "[1]",
  ".missing",
];
const OPERATORS = ["=", "=", "!=", "<", ">=", "~"];
const OPERANDS = ["4711", "4.711e3", "7", "cat", '"a/b"', '"4711"', "true", "null", "2030-01-31", "STRASSE", "5 kg"];
const ID_FRAME = Uint8Array.of(0, 0, 0, 0, 1);

/** Null stands for a string, a number, a boolean or null. */
type Layout = null | { readonly items: readonly Layout[] } | { readonly members: readonly (readonly [string, Layout])[] };

/** Chance seldom gives these: a path that occurs twice, a name with a dot, and an array that ends just before an index. */
const RARE_LAYOUTS: readonly Layout[] = [
  {
    members: [
      ["a", { members: [["b", null]] }],
      ["a.b", null],
    ],
  },
  { members: [["a.b", null]] },
  { members: [["a", { items: [null, null] }]] },
];

export class SearchCases {
  constructor(private readonly random: SeededRandom) {}

  terms(): FilterTerms {
    const { random } = this;
    const condition = () => `${random.pick(PATHS)} ${random.pick(OPERATORS)} ${random.pick(OPERANDS)}`;
    const header = () => (this.#oneIn(2) ? random.pick(WORDS) : `${random.pick(WORDS)}=${random.pick(WORDS)}`);
    return {
      key: this.#oneIn(6) ? random.pick([random.pick(WORDS), 'q"t']) : undefined,
      text: this.#oneIn(4) ? random.pick(WORDS) : undefined,
      header: this.#listOf(random.pick([0, 0, 0, 0, 0, 0, 0, 1, 2]), header),
      where: this.#listOf(random.pick([0, 1, 1, 1, 2]), condition),
    };
  }

  records(count: number): NewRecord[] {
    const layouts = this.#listOf(1 + this.random.below(2), () => (this.#oneIn(3) ? this.random.pick(RARE_LAYOUTS) : this.#layout(3)));
    const space = this.random.pick(["", "", " ", "\n\t"]);
    const isPlain = this.#oneIn(5);
    const isAscii = this.#oneIn(2);
    return this.#listOf(count, () => {
      const json = this.#write(this.random.pick(layouts), space);
      const body = this.#spoil(Buffer.from(isAscii ? json.replace(/[^\0-~]/g, escapeUnit) : json));
      if (isPlain) return { key: null, headers: [], body };
      const headers = this.#listOf(this.random.below(3), () => this.#header());
      return { key: this.#field(), headers, body: this.#oneIn(50) ? null : body, ...(this.#oneIn(50) && { isReference: true }) };
    });
  }

  #layout(depth: number): Layout {
    if (depth === 0 || (depth < 3 && this.#oneIn(3))) return null;
    const count = this.random.below(4);
    if (!this.#oneIn(3)) return { members: this.#listOf(count, () => [this.#name(), this.#layout(depth - 1)]) };
    const item = this.#layout(depth - 1);
    return { items: this.#listOf(count, () => (this.#oneIn(4) ? this.#layout(depth - 1) : item)) };
  }

  #name(): string {
    return this.random.pick(this.#oneIn(3) ? NAMES : ["a", "b"]);
  }

  /** Now and then, a part differs from the layout. */
  #write(usual: Layout, space: string): string {
    const layout = this.#oneIn(60) ? this.#layout(2) : usual;
    if (layout === null) return this.#scalar();
    const comma = this.#oneIn(100) ? this.random.pick(["", ",,", ",\f", ", "]) : `,${space}`;
    if ("items" in layout) {
      const items = this.#oneIn(6) ? [...layout.items, ...layout.items].slice(this.random.below(3)) : layout.items;
      return `[${items.map((item) => this.#write(item, space)).join(comma)}]`;
    }
    const members = layout.members.map(([name, value]) => {
      const written = this.#oneIn(30) ? this.#string(this.random.pick([name, "aab", "aa"])) : JSON.stringify(name);
      return `${written}:${space}${this.#write(value, space)}`;
    });
    return `{${space}${members.join(comma)}}`;
  }

  #scalar(): string {
    const { random } = this;
    if (this.#oneIn(30)) return random.pick(INVALID_VALUES);
    return this.#oneIn(2) ? this.#string(random.pick(WORDS)) : random.pick([...NUMBERS, "true", "false", "null"]);
  }

  #string(text: string): string {
    const write = (unit: string) => (this.#oneIn(20) ? escapeUnit(unit) : JSON.stringify(unit).slice(1, -1));
    const json = `"${text.replace(/./gs, write)}"`;
    return this.#oneIn(2) ? json.replaceAll("/", "\\/") : json;
  }

  #spoil(body: Buffer): Uint8Array {
    if (!this.#oneIn(12)) return body;
    const at = this.random.below(body.length + 1);
    const parts = this.random.pick([
      [ID_FRAME, body],
      [Buffer.from("\ufeff"), body],
      [body, Buffer.from(this.random.pick(["\n", "}", "\n7"]))],
      [Buffer.from("x"), body],
      [body.subarray(0, at)],
      [body.subarray(0, at), Uint8Array.of(0xc3), body.subarray(at)],
      [],
    ]);
    return Buffer.concat(parts);
  }

  #header(): NewRecord["headers"][number] {
    if (this.#oneIn(30)) return { name: this.random.pick(["__key_schema_id", "__value_schema_id"]), value: ID_FRAME };
    return { name: this.random.pick(WORDS), value: this.#field() };
  }

  /** A key, or the value of a header. */
  #field(): Uint8Array | null {
    const word = this.random.pick(WORDS);
    if (!this.#oneIn(3)) return Buffer.from(word);
    return this.random.pick([
      null,
      Buffer.from(JSON.stringify(word)),
      Buffer.from(`${word}s`),
      Buffer.concat([ID_FRAME, Buffer.from(word)]),
    ]);
  }

  #oneIn(count: number): boolean {
    return this.random.below(count) === 0;
  }

  #listOf<T>(length: number, make: () => T): T[] {
    return Array.from({ length }, make);
  }
}

function escapeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
