import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";

test("a refused connection suggests starting a server, also for append", async () => {
  for (const command of ["append", "head"]) {
    const self = new FakeProcess({ input: "a line\n" });
    expect(await runProgram([command, "/x", "--endpoint", "http://127.0.0.1:1"], self)).toBe(1);
    expect(self.errorText).toMatch(/connection refused.*; start a server with pico serve, or select another one with --endpoint\n$/);
  }
});
