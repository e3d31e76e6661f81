/** `pico admin audit`: the recent acts of the audit log. */
import { escapeControls } from "../../lib/plain-text.ts";
import type { AuditedAct } from "../../node/admin/schemas/audit.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

const CALLER_HIDDEN =
  "who has acted is left out, because that needs the operation list_tokens for their token; ask an administrator, or see the node's log";

export const ADMIN_AUDIT_COMMAND: CommandDefinition = {
  name: "audit",
  summary: "list who has recently removed data, changed access or intervened in a queue",
  description: [
    "Prints one line per act, newest first. A line with a count stands for that many routine acts, and describes the latest. Each node " +
      "keeps up to 200 lines until it stops, so its log is the lasting record. Exits with 1 if a node did not respond.",
  ],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin audit", description: "find out who has paused a queue" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).audit();
    await printReply(call, reply, ({ acts }) => acts.map(describe));
    if (reply.body.acts.some(({ isCallerHidden }) => isCallerHidden)) call.self.errors.write(`pico: ${CALLER_HIDDEN}\n`);
    if (reply.body.complete) return 0;
    call.self.errors.write("pico: a node did not respond, so acts may be missing; see pico admin nodes\n");
    return 1;
  },
};

function describe(shown: typeof AuditedAct.static): string {
  const { atMs, act, name, detail, records, mayHaveGaps, jobs, token, subject, user, address, protocol, outcome, count, nodeId } = shown;
  const rare = { outcome: outcome === "done" ? null : outcome, count: count === 1 ? null : count };
  const fields = Object.entries({
    act,
    name,
    detail,
    records,
    mayHaveGaps,
    jobs,
    token,
    subject,
    user,
    address,
    protocol,
    ...rare,
    node: nodeId,
  });
  const pairs = fields.flatMap(([field, value]) => (value === null || value === undefined ? [] : [`${field}=${quote(String(value))}`]));
  return [new Date(atMs).toISOString(), ...pairs].join(" ");
}

/** Clients choose names, keys and subjects, which must not pass for another field or line. */
function quote(value: string): string {
  return /^[\w./:@|-]+$/.test(value) ? value : escapeControls(JSON.stringify(value));
}
