/** Finds a smaller case that breaks the same law. Runs are not exactly repeatable, so each round tries many candidates at once. */
import type { History } from "./history.ts";
import { judge } from "./laws.ts";
import { type Block, blocksOf, type Case, flatten, type Instruction, isRecorded } from "./program.ts";

const RUNS_PER_CANDIDATE = 2;

export async function shrink(failed: History, law: number, run: (cases: Case[]) => Promise<History[]>): Promise<History> {
  const histories = await run(smallerCases(failed.case).flatMap((candidate) => Array(RUNS_PER_CANDIDATE).fill(candidate)));
  const sizeOf = (history: History) => JSON.stringify(history.case).length;
  const [smallest] = histories
    .filter((history) => judge(history).some((violation) => violation.law === law))
    .sort((left, right) => sizeOf(left) - sizeOf(right));
  return smallest === undefined ? failed : shrink(smallest, law, run);
}

function smallerCases(original: Case): Case[] {
  const cases = smallerBlocks(original.program)
    .filter(isInGrammar)
    .map((program) => ({ ...original, program }));
  if (original.killAfterMs !== undefined) cases.push({ ...original, killAfterMs: undefined, isBegunByRelease: undefined });
  if (original.isJoinedByRelease) cases.push({ ...original, isJoinedByRelease: false });
  if (original.releaseAfterMs !== undefined) cases.push({ ...original, releaseAfterMs: undefined });
  if (original.cancelAfterMs !== undefined) cases.push({ ...original, cancelAfterMs: undefined });
  if (original.reruns?.length > 0) cases.push({ ...original, reruns: original.reruns.slice(0, -1) });
  const { messages = [] } = original;
  for (const index of messages.keys()) cases.push({ ...original, messages: messages.toSpliced(index, 1) });
  return cases;
}

/** Removes one instruction or child, replaces an instruction with one of its blocks, or shrinks one of those. */
function smallerBlocks(block: Block): Block[] {
  return block.flatMap((instruction, index) => {
    const parts = blocksOf(instruction).filter((part) => part.length > 0);
    const shrunk = parts.flatMap((part) => smallerBlocks(part).map((smaller) => [replaceBlock(instruction, part, smaller)]));
    return [[], ...parts, ...shrunk, ...smallerCalls(instruction)].map((replacement) => block.toSpliced(index, 1, ...replacement));
  });
}

function smallerCalls(instruction: Instruction): Block[] {
  if (instruction.op !== "callEach" || instruction.children.length === 1) return [];
  return instruction.children.map((_child, index) => [{ ...instruction, children: instruction.children.toSpliced(index, 1) }]);
}

function replaceBlock(instruction: Instruction, block: Block, replacement: Block): Instruction {
  return JSON.parse(JSON.stringify(instruction, (_name, value) => (value === block ? replacement : value)));
}

function isInGrammar(program: Block): boolean {
  return flatten(program)
    .filter((instruction) => instruction.op === "race")
    .every(
      ({ branches, sequels }) => branches.every((branch) => isRecorded(branch.at(-1))) && sequels.every(([first]) => first?.op === "step"),
    );
}
