/** The command that runs this checkout's `pico` as a process. */
import { SOURCES } from "../e2e/cluster/node-process.ts";

/**
 * Runs the code as it is now. A tier builds the executable first and names it in `PICO_TEST_PROGRAM`, because it starts several times
 * faster. A test that runs alone gets the sources, since `dist/pico` may be older than they are.
 */
export const CURRENT_PROGRAM = process.env.PICO_TEST_PROGRAM === undefined ? SOURCES : [process.env.PICO_TEST_PROGRAM];

/** `CURRENT_PROGRAM`, quoted for a shell script. */
export const CURRENT_PROGRAM_IN_SHELL = CURRENT_PROGRAM.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
