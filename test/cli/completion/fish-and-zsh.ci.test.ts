import { expect, test } from "bun:test";
import { COMPLETIONS, inShell } from "./shell.ts";

const hasFish = Bun.which("fish") !== null || process.env.CI !== undefined;
if (!hasFish) console.log("skipping the fish completion test: install fish");
test.skipIf(!hasFish)("fish completes commands, flags and flag values", async () => {
  const calls = COMPLETIONS.map(([line]) => `echo (complete -C '${line}' | string replace -r '\\t.*' '' | string join ' ')`);
  const lines = await inShell("fish", (completion) => `source ${completion}\n${calls.join("\n")}`);
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual(COMPLETIONS.map(([, words]) => [...words].sort()));
});

const hasZsh = Bun.which("zsh") !== null || process.env.CI !== undefined;
if (!hasZsh) console.log("skipping the zsh completion test: install zsh");
test.skipIf(!hasZsh)("zsh completes commands, flags and flag values", async () => {
  // Stub the completion builtins to capture the candidates, and set the words before the cursor as zsh does.
  const calls = COMPLETIONS.map(
    ([line]) =>
      `offer ${line
        .split(" ")
        .map((word) => `'${word}'`)
        .join(" ")}`,
  );
  const lines = await inShell(
    "zsh",
    (completion) => `
    compdef() { :; }
    found=()
    compadd() { shift; local word; for word in "$@"; do [[ $word == "$PREFIX"* ]] && offered+=("$word"); done; }
    _describe() { local name=\${@[-1]} one; for one in "\${(@P)name}"; do [[ \${one%%:*} == "$PREFIX"* ]] && offered+=("\${one%%:*}"); done; }
    _message() { :; }
    source ${completion}
    offer() { local -a words=("$@") offered=(); local CURRENT=$# PREFIX=\${@[-1]}; _pico; print -r -- "$offered"; }
    ${calls.join("\n")}`,
  );
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual(COMPLETIONS.map(([, words]) => [...words].sort()));
});
