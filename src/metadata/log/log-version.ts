/**
 * Decides how far the command version of the log is raised. A node asks in the row that registers it, and then in each round of
 * maintenance, which notices when the last older node has stopped or has been fenced. A restore asks after fencing all nodes.
 *
 * An older node can register between the decision and its row. It stops when it reads that row, as if it had started a moment later, and
 * is recovered like any crashed node. Two nodes can both propose the command, and the second one changes nothing.
 */

import type { Command } from "../commands/command.ts";
import { COMMAND_VERSION } from "../commands/features.ts";
import { FLOOR_VERSION } from "../commands/floor.ts";
import type { RegistrationEntry } from "../state/entries.ts";
import type { View } from "../state/view.ts";

/**
 * Returns the command that raises the log to the lowest version among the live nodes, or none if it has that version. `isLeaving` picks
 * the registrations that the same row fences.
 */
export function commandsToRaiseLog(
  view: Pick<View, "commandVersion" | "unendedRegistrations">,
  isLeaving: (registration: RegistrationEntry) => boolean = () => false,
): Command[] {
  if (view.commandVersion >= COMMAND_VERSION) return [];
  const staying = [...view.unendedRegistrations()].filter((registration) => registration.state === "live" && !isLeaving(registration));
  const lowest = Math.min(COMMAND_VERSION, ...staying.map(({ commandVersion }) => commandVersion));
  if (lowest === COMMAND_VERSION) return [{ type: `enable_version_${COMMAND_VERSION}` }];
  return lowest >= FLOOR_VERSION && view.commandVersion < FLOOR_VERSION ? [{ type: `enable_version_${FLOOR_VERSION}` }] : [];
}
