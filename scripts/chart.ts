/** What the charts in docs/images share. */
import { join } from "node:path";

export const WIDTH = 800;
export const [INK, MUTED, GRID] = ["#1f2328", "#59636e", "#e3e6ea"];
/** Distinguishable with every common kind of colour blindness. */
export const [BLUE, ORANGE, GREEN] = ["#0072b2", "#e69f00", "#009e73"];

export function text(x: number, y: number, content: string, anchor: "start" | "middle" | "end"): string {
  return `<text x="${x}" y="${y}" fill="${MUTED}" text-anchor="${anchor}">${content}</text>`;
}

export function heading(x: number, y: number, content: string): string {
  return `<text x="${x}" y="${y}" fill="${INK}" font-weight="bold">${content}</text>`;
}

/** A round step that gives at most five intervals. */
export function tickStep(highest: number): number {
  const unit = 10 ** Math.max(0, Math.floor(Math.log10(highest / 5)));
  return unit * ([1, 2, 5].find((factor) => highest <= 5 * factor * unit) ?? 10);
}

export function ticks(step: number, end: number): number[] {
  return Array.from({ length: Math.floor(end / step) + 1 }, (_, at) => at * step);
}

/** Writes docs/images/NAME.svg and prints its path. */
export async function writeChart(name: string, title: string, height: number, elements: readonly string[]): Promise<void> {
  const file = join(import.meta.dir, `../docs/images/${name}.svg`);
  const attributes = `xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" font-family="sans-serif" font-size="12"`;
  const all = [`<title>${title}</title>`, `<rect width="${WIDTH}" height="${height}" fill="#fff"/>`, ...elements];
  await Bun.write(file, `<svg ${attributes}>\n${all.join("\n")}\n</svg>\n`);
  console.log(file);
}

export interface Bar {
  readonly label: string;
  readonly colour: string;
  /** Undefined if it was not measured. */
  readonly value: number | undefined;
}

export function writeBarChart(name: string, title: string, bars: readonly Bar[]): Promise<void> {
  const [margin, rowHeight, barHeight, left, valueWidth] = [20, 24, 16, 230, 64];
  const highest = Math.max(...bars.map(({ value }) => value ?? 0));
  const rows = bars.flatMap(({ label, colour, value }, at) => {
    const y = margin + (at + 1) * rowHeight;
    const length = Math.round(((WIDTH - left - valueWidth) * (value ?? 0)) / highest);
    return [
      text(left - 8, y + 12, label, "end"),
      `<rect x="${left}" y="${y}" width="${length}" height="${barHeight}" fill="${colour}"/>`,
      text(left + length + 6, y + 12, value?.toLocaleString("en-US", { maximumSignificantDigits: 3 }) ?? "not measured", "start"),
    ];
  });
  return writeChart(name, title, margin + (bars.length + 1.5) * rowHeight, [heading(margin, margin + 12, title), ...rows]);
}
