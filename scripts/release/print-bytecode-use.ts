/** `bytecode.ts` preloads this into an executable. */
import { bytecodeOrderStats } from "bun:jsc";
import { writeSync } from "node:fs";

process.on("exit", () => writeSync(1, `ordered functions: ${bytecodeOrderStats()?.hot ?? 0}\n`));
