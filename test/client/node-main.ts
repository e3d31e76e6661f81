/** The client's cases in sequence, with only Node's APIs; started by `run-node.ts` and `run-oldest-bun.ts`. */
import { inspect } from "node:util";
import { SuiteVerdicts } from "../support/test-report.ts";
import { clientCases } from "./client-cases.ts";
import { type ClientCase, ClientSuite } from "./client-suite.ts";
import { processStage } from "./serve-process.ts";

/** Generous, because the slowest cases start servers and the machine may be busy. */
const CASE_MS_MAX = 120_000;

process.exit(await main());

async function main(): Promise<number> {
  const program = process.env.CLIENT_SUITE_PROGRAM;
  if (program === undefined) throw new Error("CLIENT_SUITE_PROGRAM is not set; start this suite with run-node.ts");
  console.log(process.versions.bun === undefined ? `Node ${process.version}` : `Bun ${process.versions.bun}`);
  const suite = await ClientSuite.start(processStage(JSON.parse(program)));
  const verdicts = new SuiteVerdicts();
  for (const testCase of clientCases) {
    const error = await runCase(suite, testCase);
    verdicts.judge(testCase.name, error === null ? [] : [inspect(error)]);
  }
  await suite.close();
  return verdicts.close();
}

/** Returns what the case threw, or null if it passed. */
async function runCase(suite: ClientSuite, testCase: ClientCase): Promise<unknown> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<Error>((resolve) => {
    timer = setTimeout(() => resolve(new Error(`timed out after ${CASE_MS_MAX} ms`)), CASE_MS_MAX);
  });
  const outcome = suite.run(testCase).then(
    () => null,
    (error: unknown) => error ?? new Error("threw nothing"),
  );
  try {
    return await Promise.race([outcome, timeout]);
  } finally {
    clearTimeout(timer);
  }
}
