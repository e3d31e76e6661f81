/** What an append must know about its stream or topic to decide whether a body is one record or many. */
import { mimeOf } from "../../../lib/encoding/mime.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { queuesOf } from "../../../services/queues/definitions/directory.ts";

export interface AppendTarget {
  readonly mime: string;
  /** It has typed columns, which only the fields of an object can fill, and no queue, whose jobs may be any value. */
  readonly expectsObjects: boolean;
}

/** Returns null if this node's view has no stream or topic of that name. */
export type AppendTargets = (name: string) => AppendTarget | null;

export function appendTargets(metadata: Pick<Metadata, "view">): AppendTargets {
  return (name) => {
    const { view } = metadata;
    const entry = view.topics.byName(name) ?? view.streamByName(name);
    if (entry === null) return null;
    const hasColumns = (entry.columns?.list.length ?? 0) > 0;
    return { mime: mimeOf(entry.settings.contentType), expectsObjects: hasColumns && queuesOf(view, name).length === 0 };
  };
}
