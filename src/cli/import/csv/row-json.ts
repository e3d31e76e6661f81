/** Formats the rows of one CSV file as JSON objects. One call of `JSON.stringify` for a row takes a third of the time of one for each cell. */
import { unnamedColumn } from "./column-names.ts";

export class RowJson {
  /** The columns without a name in which a row has had a value. */
  readonly usedUnnamed = new Set<number>();
  readonly #names: readonly string[];
  readonly #fields: string[];
  /** Each row overwrites the members. */
  readonly #object: Record<string, string | undefined>;
  /** Only set if the object has another order, as it has with names such as `2024`, because it makes formatting slower. */
  readonly #order: string[] | undefined;

  /** `names` has "" for a column without a name, whose empty cells are left out. */
  constructor(names: readonly string[]) {
    this.#names = names;
    this.#fields = names.map((name, at) => name || unnamedColumn(at));
    this.#object = Object.fromEntries(this.#fields.map((field) => [field, ""]));
    this.#order = Object.keys(this.#object).every((field, at) => field === this.#fields[at]) ? undefined : this.#fields;
  }

  format(cells: readonly string[]): string {
    let at = 0;
    for (const field of this.#fields) {
      const cell = cells[at] ?? "";
      const isNamed = this.#names[at] !== "";
      this.#object[field] = isNamed || cell !== "" ? cell : undefined;
      if (!isNamed && cell !== "") this.usedUnnamed.add(at);
      at += 1;
    }
    return JSON.stringify(this.#object, this.#order);
  }
}
