/** What an append must know about its stream or topic to decide whether a body is one record or many. */
import { mimeOf } from "../../../lib/encoding/mime.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { queuesOf } from "../../../services/queues/definitions/directory.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { HeaderRecord } from "../server/exchange.ts";
import { readSettingHeaders } from "./setting-headers.ts";

export interface AppendTarget {
  readonly mime: string;
  /** It has typed columns, which only the fields of an object can fill, and no queue, whose jobs may be any value. */
  readonly expectsObjects: boolean;
  readonly isCompacted: boolean;
}

/** Returns null if this node's view has no stream or topic of that name. */
export type AppendTargets = (name: string) => AppendTarget | null;

export function appendTargets(metadata: Pick<Metadata, "view">): AppendTargets {
  return (name) => {
    const { view } = metadata;
    const entry = view.topics.byName(name) ?? view.streamByName(name);
    if (entry === null) return null;
    const hasColumns = (entry.columns?.list.length ?? 0) > 0;
    return {
      mime: mimeOf(entry.settings.contentType),
      expectsObjects: hasColumns && queuesOf(view, name).length === 0,
      isCompacted: isCompacted(entry.settings),
    };
  };
}

/** The stream that a request with these headers is about to create. It has no typed columns yet. */
export function newTarget(contentType: string, headers: HeaderRecord): AppendTarget {
  return { mime: mimeOf(contentType), expectsObjects: false, isCompacted: isCompacted(readSettingHeaders(headers, PICO_HEADERS)) };
}
