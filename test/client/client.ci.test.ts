/** The client's cases under Bun; `run-node.ts` runs the same under Node. */
import { afterAll, beforeAll, test } from "bun:test";
import { CURRENT_PROGRAM } from "../support/pico-program.ts";
import { clientCases } from "./client-cases.ts";
import { ClientSuite } from "./client-suite.ts";
import { processStage } from "./serve-process.ts";

/** Generous, because the slowest cases start servers and the machine may be busy. */
const CASE_MS_MAX = 120_000;

let suite: ClientSuite;

beforeAll(async () => {
  suite = await ClientSuite.start(processStage(CURRENT_PROGRAM));
});

afterAll(() => suite.close());

for (const one of clientCases) test(one.name, () => suite.run(one), CASE_MS_MAX);
