/** Pads the cells so that the columns line up. The first row sets the number of columns. */
export function alignColumns(rows: readonly (readonly string[])[]): string[] {
  const widths = (rows[0] ?? []).map((_, index) => rows.reduce((width, row) => Math.max(width, row[index]?.length ?? 0), 0));
  return rows.map((row) =>
    row
      .map((cell, index) => cell.padEnd(widths[index] ?? 0))
      .join("  ")
      .trimEnd(),
  );
}
