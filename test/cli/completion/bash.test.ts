import { expect, test } from "bun:test";
import { COMPLETIONS, inShell } from "./shell.ts";

test("bash completes commands, flags and flag values", async () => {
  const calls = COMPLETIONS.map(
    ([line]) =>
      `complete_words ${line
        .split(" ")
        .map((word) => `'${word}'`)
        .join(" ")}`,
  );
  const lines = await inShell(
    "bash",
    (completion) => `source ${completion}
    complete_words() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _pico; echo "\${COMPREPLY[*]}"; }
    ${calls.join("\n")}
    complete_words pico tail --protocol = d`,
  );
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual([
    ...COMPLETIONS.map(([, words]) => [...words].sort()),
    ["ds"],
  ]);
});
