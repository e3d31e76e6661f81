/** `pico admin tokens`: lists, issues and revokes the cluster's tokens. */

import { parseTokenId } from "../connection/credential.ts";
import type { CommandCall, CommandDefinition, OperandDefinition } from "../framework/command-definition.ts";
import type { CommandGroup } from "../framework/command-group.ts";
import { printNote } from "../framework/print-note.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeScope } from "../output/scope-line.ts";
import { textOrDash } from "../output/text-or-dash.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";
import { readScope, SCOPE_FLAGS } from "./token-scope.ts";

const ID_OPERAND: OperandDefinition = { name: "ID", help: "id of the token, such as svc/chat" };

const LS_COMMAND: CommandDefinition = {
  name: "ls",
  summary: "list the tokens",
  description: [
    "Prints the id and scope of each token that your own may see, ordered by id. A trailing * stands for any text, and brackets have the operations of one stream or prefix.",
  ],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin tokens ls", description: "list the tokens" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).tokens();
    await printReply(call, reply, ({ tokens }) =>
      tokens.map((token) => toPlainLine(`id=${token.id} ${describeScope(token)} issuedBy=${textOrDash(token.issuedBy)}`)),
    );
    if (reply.body.tokens.length === 0) printNote(call.self, "there are no tokens; create one with pico admin tokens issue");
    return 0;
  },
};

const USAGE_COMMAND: CommandDefinition = {
  name: "usage",
  summary: "show what each token has used",
  description: [
    "Prints the totals of the node that responds, since it started, for each token that has been used there. A token's figures include " +
      "the tokens that count against it.",
  ],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin tokens usage", description: "see who uses this node" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).tokens();
    const lines = reply.body.tokens.flatMap(({ id, usage }) =>
      usage === undefined ? [] : [toPlainLine([`id=${id}`, ...Object.entries(usage).map(([name, value]) => `${name}=${value}`)].join(" "))],
    );
    await printReply(call, reply, () => lines);
    if (lines.length === 0) printNote(call.self, "this node has counted no token; it needs --auth required for that");
    return 0;
  },
};

const ISSUE_COMMAND: CommandDefinition = {
  name: "issue",
  summary: "create a token",
  description: [
    "Prints the token on stdout, and its scope on stderr. The token cannot be shown again. It cannot allow more than your own.",
    "If streams and rights alternate, each right applies only to the streams just before it. A role and the groups apply to all streams.",
    "The id anonymous is special: its scope applies to stream requests that have no token.",
  ],
  operands: [ID_OPERAND],
  flags: SCOPE_FLAGS,
  isClient: false,
  examples: [
    { line: "pico admin tokens issue svc/chat --prefix /chat/ --read --write --expires-in 30d", description: "for a service" },
    {
      line: "pico admin tokens issue etl --stream /clicks --read --prefix /web/ --write --group etl",
      description: "read here, write there",
    },
    { line: "pico admin tokens issue support --role viewer", description: "for a colleague who only looks" },
    { line: "pico admin tokens issue acme --prefix /acme/ --read --write --append-bytes-per-sec 1MiB", description: "for a tenant" },
    { line: "pico admin tokens issue prometheus --op cluster_read", description: "for scraping /metrics" },
    { line: "pico admin tokens issue anonymous --prefix /public/ --read", description: "let anyone read some streams" },
  ],
  async run(call) {
    const id = readId(call);
    const scope = await readScope(call);
    const reply = await (await AdminClient.of(call)).issueToken(id, scope);
    await printReply(call, reply, ({ token }) => [token]);
    call.self.errors.write(`${toPlainLine(`issued id=${id} ${describeScope(reply.body)}`)}\n`);
    return 0;
  },
};

const REVOKE_COMMAND: CommandDefinition = {
  name: "revoke",
  summary: "revoke a token",
  description: [
    "Also ends its live reads, and the tokens that were signed with it. Tokens that it issued stay valid.",
    "Revoking oidc/ROLE takes its rights from everyone who signs in with that role.",
  ],
  operands: [ID_OPERAND],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin tokens revoke svc/chat", description: "revoke the token svc/chat" }],
  async run(call) {
    const id = readId(call);
    await printReply(call, await (await AdminClient.of(call)).revokeToken(id), () => []);
    call.self.errors.write(`revoked id=${id}\n`);
    return 0;
  },
};

function readId({ operands: [text = ""] }: CommandCall): string {
  return parseTokenId({ text, origin: ID_OPERAND.name });
}

export const ADMIN_TOKENS_GROUP: CommandGroup = {
  name: "tokens",
  summary: "list, issue or revoke tokens",
  description: ["These commands also work while the cluster runs without --auth required, so that tokens can be handed out first."],
  flags: [],
  commands: [LS_COMMAND, ISSUE_COMMAND, REVOKE_COMMAND, USAGE_COMMAND],
  misplaced: new Map([
    ["list", "use pico admin tokens ls"],
    ["create", "use pico admin tokens issue"],
    ["rm", "use pico admin tokens revoke"],
    ["delete", "use pico admin tokens revoke"],
  ]),
};
