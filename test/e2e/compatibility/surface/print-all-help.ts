/** Preloaded into `pico`, to write the help of every command to the file `HELP_PATH`, as one JSON object. A process for each command would take over a minute. */
import { Command } from "commander";

function* helpTexts(command: Command, words: string): Generator<[words: string, help: string]> {
  const parts: string[] = [];
  command.configureOutput({ writeOut: (text) => parts.push(text) }).outputHelp();
  yield [words, parts.join("")];
  for (const child of command.commands) {
    for (const name of [child.name(), ...child.aliases()]) yield* helpTexts(child, `${words} ${name}`);
  }
}

Command.prototype.parseAsync = async function (this: Command): Promise<never> {
  await Bun.write(process.env.HELP_PATH, JSON.stringify(Object.fromEntries(helpTexts(this, "pico"))));
  process.exit(0);
};
