/**
 * Recovers a WAL from its position at the fence, ignoring later commits, and commits the result as if it began at the current
 * committed position. Commits nothing if other nodes have already committed the whole range.
 */

import type { Command } from "../../../src/metadata/commands/command.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";

export function commitAnywhere({ metadata }: NodeCore): void {
  const { view } = metadata;
  const propose = metadata.propose.bind(metadata);
  const forgetful = new Proxy(view, {
    get(target, name) {
      if (name === ("registration" satisfies keyof View))
        return (...args: Parameters<View["registration"]>) => forgotten(target.registration(...args));
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  Object.defineProperty(metadata, "view" satisfies keyof typeof metadata, { value: forgetful });
  metadata.propose = (command: Command) => {
    if (command.type !== "commit") return propose(command);
    const from = view.registration(command.wal)?.committedNumber ?? command.from;
    if (from < command.to) return propose({ ...command, from });
    return { outcome: Promise.resolve({ applied: true, details: {} }), isSent: true, withdraw: () => false };
  };
}

function forgotten(entry: ReturnType<View["registration"]>): ReturnType<View["registration"]> {
  return entry?.state === "fenced" && entry.fencedNumber !== null ? { ...entry, committedNumber: entry.fencedNumber } : entry;
}
