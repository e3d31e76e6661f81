import type { Command } from "../../src/metadata/commands/command.ts";
import type { MetadataLog } from "../../src/metadata/metadata-log.ts";

/** Makes a node register as a release with this command version does, which raises the log no higher than that. Call it before the start. */
export function registerAsVersion(metadata: MetadataLog, commandVersion: number): void {
  const register = metadata.register.bind(metadata);
  const lowered = (command: Command): Command =>
    command.type.startsWith("enable_version_") ? ({ type: `enable_version_${commandVersion}` } as Command) : command;
  metadata.register = (command, counter, others = [], fences) =>
    register({ ...command, commandVersion }, counter, others.map(lowered), fences);
}
