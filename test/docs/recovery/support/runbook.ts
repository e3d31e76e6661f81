/** Follows a page of docs/operate/recovery as an operator would, and compares what happens with what the page shows. */
import { expect } from "bun:test";
import { type Block, needsTest, readBlocks, readPage } from "./blocks.ts";
import { Machine } from "./machine.ts";
import { findMissingInLog, isWholeOutput } from "./output.ts";

export const RUNBOOK_MS_MAX = 300_000;

export class Runbook {
  readonly #unchecked: Set<Block>;
  /** They are reported together at the end, so that one run shows all that a changed message has made wrong on the page. */
  readonly #differences: string[] = [];

  constructor(
    private readonly page: string,
    private readonly machine: Machine,
  ) {
    this.#unchecked = new Set(readBlocks(page).filter(needsTest));
  }

  /** Runs all remaining blocks of commands with each of the labels. */
  async follow(...labels: readonly string[]): Promise<void> {
    for (const label of labels) {
      do await this.followNext(label);
      while (this.#find(label, "sh") !== undefined);
    }
  }

  /** Runs the next block of commands with the label. If it starts a node, that node keeps running as `machine.node`. */
  async followNext(label: string): Promise<void> {
    const block = this.#take(label, "sh");
    if (/^pico (serve|open)/m.test(block.text)) {
      const node = await this.machine.launch(block.text);
      this.#compareWithLog(block, block.output, node.output);
      return;
    }
    const output = await this.machine.run(block.text);
    if (!isWholeOutput(block.output, output)) this.#report(block, "printed something else", output);
  }

  /** Checks the next excerpt of a log with the label. */
  expectInLog(label: string, log: string): void {
    const block = this.#take(label, "text");
    this.#compareWithLog(block, block.text.split("\n"), log);
  }

  /** Checks that the page quotes the text in a sentence or a table, and that the output has it. */
  expectQuoted(text: string, output: string): void {
    expect(readPage(this.page)).toContain(`\`${text}\``);
    expect(output).toContain(text);
  }

  get differences(): readonly string[] {
    return this.#differences;
  }

  get uncheckedBlocks(): Block[] {
    return [...this.#unchecked];
  }

  #find(label: string, language: string): Block | undefined {
    return [...this.#unchecked].find((block) => block.label === label && block.language === language);
  }

  #take(label: string, language: string): Block {
    const block = this.#find(label, language);
    if (block === undefined) throw new Error(`${this.page} has no further ${language} block labelled "${label}"`);
    this.#unchecked.delete(block);
    return block;
  }

  #compareWithLog(block: Block, shown: readonly string[], log: string): void {
    const missing = findMissingInLog(shown, log);
    if (shown.length === 0) this.#report(block, "shows no output", log);
    if (missing.length > 0) this.#report(block, `shows ${JSON.stringify(missing)}, which the log lacks`, log);
  }

  #report({ label, text }: Block, problem: string, output: string): void {
    this.#differences.push(`${this.page}, "${label}":\n${text}\n--- ${problem}:\n${output}`);
  }
}

type Scenario = (runbook: Runbook, machine: Machine) => Promise<void>;

/** Runs a scenario on a new machine. Fails if the page shows other output, or has a block that the scenario did not check. */
export function rehearse(page: string, scenario: Scenario): Promise<void> {
  const labels = readBlocks(page).map(({ label }) => label);
  return rehearseSections(page, labels, scenario);
}

/** For a page with several scenarios. This one must check every block with the labels, and may also follow other sections. */
export async function rehearseSections(page: string, labels: readonly string[], scenario: Scenario): Promise<void> {
  await using machine = await Machine.create();
  const runbook = new Runbook(page, machine);
  try {
    await scenario(runbook, machine);
  } catch (cause) {
    // A command that went wrong earlier is often the reason.
    throw runbook.differences.length === 0 ? cause : new Error(runbook.differences.join("\n"), { cause });
  }
  if (runbook.differences.length > 0) throw new Error(runbook.differences.join("\n"));
  expect(runbook.uncheckedBlocks.filter(({ label }) => labels.includes(label))).toEqual([]);
}
