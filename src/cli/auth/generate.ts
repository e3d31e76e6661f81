/** `pico auth generate`: makes a bootstrap token. */
import { formatToken, generateToken } from "../../domain/auth/token-format.ts";
import { parseTokenId } from "../connection/credential.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";

const ID_DEFAULT = "root";

export const AUTH_GENERATE_COMMAND: CommandDefinition = {
  name: "generate",
  summary: "print a random token for --auth-bootstrap-token",
  description: [
    "Contacts no server and stores nothing. The token becomes valid, with every permission, when a node starts with it as " +
      "--auth-bootstrap-token or --auth-bootstrap-token-file.",
  ],
  operands: [],
  flags: [defineCallFlag("--id", "ID", "id of the token", ID_DEFAULT)],
  isClient: false,
  examples: [{ line: "(umask 077; pico auth generate > root.token)", description: "write a token to a private file" }],
  async run({ values, self }) {
    const given = values.text("--id");
    await printLines(self, [formatToken(generateToken(given === null ? ID_DEFAULT : parseTokenId(given), self.random))]);
    if (self.isOutputTerminal) printNote(self, "the token is valid once a node has started with it as --auth-bootstrap-token");
    return 0;
  },
};
