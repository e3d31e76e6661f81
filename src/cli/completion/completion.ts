/** `pico completion`: prints a shell completion script, generated from the command tree so that it covers every command. */
import type { Command } from "commander";
import { utf8Encoder } from "../../lib/bytes.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { bashCompletion } from "./bash.ts";
import { fishCompletion } from "./fish.ts";
import { readCompletionTree } from "./tree.ts";
import { zshCompletion } from "./zsh.ts";

export const COMPLETION_NAME = "completion";

const SCRIPTS = { bash: bashCompletion, zsh: zshCompletion, fish: fishCompletion };
const SHELLS = Object.keys(SCRIPTS);

/** `program` is inspected when the command runs, by which time all commands are registered. */
export function completionCommand(program: Command): CommandDefinition {
  return {
    name: COMPLETION_NAME,
    summary: "print a shell completion script",
    description: [
      "Prints a script that completes commands, flags and flag values when you press Tab. Load it in your shell's startup file.",
    ],
    operands: [{ name: "SHELL", help: "shell to generate the script for", words: SHELLS }],
    flags: [],
    isClient: false,
    examples: [
      { line: "source <(pico completion bash)", description: "add to ~/.bashrc" },
      { line: "source <(pico completion zsh)", description: "add to ~/.zshrc, after compinit" },
      { line: "pico completion fish > ~/.config/fish/completions/pico.fish", description: "run once for fish" },
    ],
    async run({ operands: [shell], self }) {
      const script = SCRIPTS[shell as keyof typeof SCRIPTS](readCompletionTree(program));
      await self.output.write(utf8Encoder.encode(script));
      return 0;
    },
  };
}
