import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { FakeProcess } from "../fake-process.ts";

test("whoever finds no server is told how to start one, also by an append", async () => {
  for (const command of ["append", "head"]) {
    const self = new FakeProcess({ input: "a line\n" });
    expect(await runProgram([command, "/x", "--endpoint", "http://127.0.0.1:1"], self)).toBe(1);
    expect(self.errorText).toMatch(/connection refused.*; start a server with pico serve, or name another one with --endpoint\n$/);
  }
});
