/**
 * Follows `docs/start/quickstart.md` word for word, as a person at three terminals would. `run.ts` starts it in
 * namespaces where the page's ports are free and no other process is visible.
 *
 * Each code block names its terminal. Long-running commands (`pico serve`, `pico tail -f`) may print log lines between the expected
 * ones. All other output must match exactly, except that of `pico doctor` and the build, which depends on the machine.
 */
import { join } from "node:path";
import { Terminal } from "./terminal.ts";

interface Block {
  readonly kind: "sh" | "text";
  readonly terminal: string;
  readonly text: string;
  /** The block's line number in the page. */
  readonly line: number;
}

const OUTPUT_MARK = /^#> ?/;
const root = join(import.meta.dir, "../../..");
const [home = ""] = process.argv.slice(2);
const page = await Bun.file(join(root, "docs/start/quickstart.md")).text();
const terminals = new Map<string, Terminal>();

// This is the first process of its namespace, so its exit ends everything that it started.
process.exit(await followPage());

async function followPage(): Promise<number> {
  try {
    const blocks = blocksOf(page);
    for (const block of blocks) await follow(block);
    console.log(`${terminals.size} terminals, ${blocks.length} blocks: all output matches the page`);
    return 0;
  } catch (error) {
    console.log(error);
    return 1;
  }
}

function blocksOf(text: string): Block[] {
  const blocks: Block[] = [];
  for (const match of text.matchAll(/^```(sh|text) (terminal-\d)\n([\s\S]*?)^```$/gm)) {
    const [, kind, terminal = "", body = ""] = match;
    blocks.push({ kind: kind === "sh" ? "sh" : "text", terminal, text: body, line: text.slice(0, match.index).split("\n").length });
  }
  if (blocks.length !== text.match(/^```\w/gm)?.length) throw new Error("a block of the page names no terminal");
  return blocks;
}

async function follow(block: Block): Promise<void> {
  const terminal = terminalOf(block.terminal);
  const lines = block.text.trimEnd().split("\n");
  if (block.kind === "text") return terminal.waitForLines(lines);
  const expected = lines.filter((line) => OUTPUT_MARK.test(line)).map((line) => line.replace(OUTPUT_MARK, ""));
  const commands = lines.filter((line) => !OUTPUT_MARK.test(line)).join("\n");
  if (/^pico serve/m.test(commands)) {
    terminal.type(commands);
    await terminal.waitForLines(expected);
  } else if (/^pico tail -f/m.test(commands)) {
    terminal.type(commands);
    await untilFollowed();
  } else if (/^(pico doctor|\.\/compile\.sh)/m.test(commands)) {
    // Their output depends on the machine, so only the exit codes are checked.
    for (const command of commands.split("\n")) {
      const printed = await terminal.run(`${command}\necho "$?"`);
      if (printed.at(-1) !== "0") throw new Error(`line ${block.line} of the page: ${command}\n${printed.join("\n")}`);
    }
  } else {
    expectOutput(block, await terminal.run(commands), expected);
  }
}

/** Waits until the node reports a live reader. A person types slowly enough not to need this. */
async function untilFollowed(): Promise<void> {
  for (let tries = 0; tries < 3000; tries++) {
    const response = await fetch("http://127.0.0.1:9090/admin/activity");
    if (!response.ok) throw new Error(`/admin/activity returned ${response.status}: ${await response.text()}`);
    const { readers } = (await response.json()) as { readers: { longPoll: number; sse: number } };
    if (readers.longPoll + readers.sse > 0) return;
    await Bun.sleep(20);
  }
  throw new Error("timed out waiting for a live reader");
}

function terminalOf(name: string): Terminal {
  let terminal = terminals.get(name);
  if (terminal === undefined) {
    const path = `${join(root, "dist")}:${process.env.PATH ?? ""}`;
    terminal = new Terminal({ HOME: home, PATH: path, LANG: "C.UTF-8" }, root);
    terminals.set(name, terminal);
  }
  return terminal;
}

function expectOutput(block: Block, actual: readonly string[], expected: readonly string[]): void {
  const comparable = (lines: readonly string[]) => lines.map((line) => line.replaceAll(/"timestamp":\d{13}/g, '"timestamp":0')).join("\n");
  if (comparable(actual) === comparable(expected)) return;
  throw new Error(`line ${block.line} of the page says\n${expected.join("\n")}\nbut ${block.terminal} printed\n${actual.join("\n")}`);
}
