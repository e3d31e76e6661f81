/**
 * The id of a stream's server-sent event, in both protocols: `<position>~<stream id>`. `EventSource` sends back nothing else when it
 * reconnects, and a position alone looks valid in a later stream of the same name. The separator needs no escaping in a URL, and keeps
 * an id from being taken for a number.
 */

const SEPARATOR = "~";

/** What follows the position. */
export const EVENT_TAG_PATTERN = `${SEPARATOR}([0-9]{1,15})`;
const EVENT_TAG = new RegExp(`${EVENT_TAG_PATTERN}$`);

export interface EventId {
  readonly position: string;
  /** Null for a position without a tag. */
  readonly streamId: number | null;
}

export function eventTagOf(streamId: number): string {
  return `${SEPARATOR}${streamId}`;
}

/** The position is not checked. */
export function splitEventId(text: string): EventId {
  const tag = EVENT_TAG.exec(text);
  return tag === null ? { position: text, streamId: null } : { position: text.slice(0, tag.index), streamId: Number(tag[1]) };
}
