/** Preloaded by the test runner. It prints the nodes' logs after every test, and the runner shows those of the failed ones. */
import { afterEach } from "bun:test";
import { startCollecting, takeNodeLogs } from "./node-logs.ts";

startCollecting();

afterEach(() => {
  const lines = takeNodeLogs();
  if (lines.length > 0) console.error(`The nodes logged:\n${lines.map((line) => `  ${line}`).join("\n")}`);
});
