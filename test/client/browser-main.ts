/** Runs the client's cases in a web page, one at a time, driven by `run-browser.ts`. */
import { browserStage, type PageFunctions } from "./browser-stage.ts";
import { clientCases } from "./client-cases.ts";
import { ClientSuite } from "./client-suite.ts";

/** The functions that the page exposes to the test runner. */
export interface CasePage {
  caseNames(): readonly { readonly name: string; readonly notInBrowser: string | null }[];
  /** Returns the error and its stack, or null if the case passed. */
  runCase(index: number): Promise<string | null>;
}

const page = globalThis as unknown as PageFunctions & CasePage;
const suite = ClientSuite.start(browserStage(page));

page.caseNames = () => clientCases.map(({ name, notInBrowser = null }) => ({ name, notInBrowser }));

page.runCase = async (index) => {
  const testCase = clientCases[index];
  if (testCase === undefined) return `there is no case ${index}`;
  try {
    await (await suite).run(testCase);
    return null;
  } catch (error) {
    return error instanceof Error ? (error.stack ?? error.message) : `threw ${String(error)}`;
  }
};
