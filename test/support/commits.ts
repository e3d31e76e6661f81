import type { DirectMetadata } from "./direct-metadata.ts";

/** Records how many streams each later commit closes. */
export function watchCloses(metadata: DirectMetadata): readonly number[] {
  const counts: number[] = [];
  metadata.onApplied((commands, outcomes) => {
    for (const [at, command] of commands.entries()) {
      if (command.type === "commit" && outcomes[at]?.applied === true) counts.push(command.closedStreams.length);
    }
  });
  return counts;
}
