/** Gives each column of a CSV file a field name of its own. Pure. */

export function unnamedColumn(index: number): string {
  return `column${index + 1}`;
}

/** Renames each repeat of a name, as DuckDB does: `a, a, a` become `a, a_1, a_2`. A column without a name keeps "", unless its field is taken. */
export function withUniqueNames(names: readonly string[]): string[] {
  const taken = new Set(names);
  const seen = new Set<string>();
  return names.map((name, at) => {
    const field = name || unnamedColumn(at);
    const isRepeat = name === "" ? taken.has(field) : seen.has(name);
    seen.add(name);
    if (!isRepeat) return name;
    let number = 1;
    while (taken.has(`${field}_${number}`)) number += 1;
    taken.add(`${field}_${number}`);
    return `${field}_${number}`;
  });
}
