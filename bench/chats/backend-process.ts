/** A chat's backend in a process of its own, under Bun or Node. It plays the load in each line of its input, and prints the figures. */
import { createInterface } from "node:readline";
import type { PicoClient } from "../../src/client/index.ts";
import { type AnswerLoad, type OpenAnswer, playAnswers, playInLockstep } from "./answer-load.ts";
import { answersOf, relayBackend } from "./backends.ts";
import type { Figures } from "./rounds.ts";

export interface BackendTurn extends AnswerLoad {
  readonly resumedEvery: number | null;
  readonly isLockstep: boolean;
}

export async function playTurns(connect: () => PicoClient): Promise<void> {
  const backend = relayBackend(connect);
  for await (const line of createInterface({ input: process.stdin })) {
    const turn: BackendTurn = JSON.parse(line);
    const measure = turn.isLockstep ? measureInLockstep : measureOnSchedule;
    console.log(JSON.stringify(await measure(answersOf(backend, turn.resumedEvery), turn)));
  }
}

async function measureOnSchedule(open: OpenAnswer, load: AnswerLoad): Promise<Figures> {
  let usage = process.cpuUsage();
  const meter = { onStart: () => (usage = process.cpuUsage()), onEnd: () => (usage = process.cpuUsage(usage)) };
  const { tokenCount, p50Ms } = await playAnswers(open, load, meter);
  return { "backend µs a token": (usage.user + usage.system) / tokenCount, "p50 ms": p50Ms };
}

async function measureInLockstep(open: OpenAnswer, load: AnswerLoad): Promise<Figures> {
  const before = process.cpuUsage();
  const tokenCount = await playInLockstep(open, load);
  const { user, system } = process.cpuUsage(before);
  return { "backend µs a token": (user + system) / tokenCount };
}
