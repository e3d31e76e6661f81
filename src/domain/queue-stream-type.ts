/** The content type of a queue's hidden stream names the queue's source, so any node knows the source without loading the queue. */

const TYPE_PREFIX = "application/json; source=";

export function queueStreamType(source: string): string {
  return TYPE_PREFIX + source;
}

export function sourceOfQueueStreamType(contentType: string): string {
  return contentType.slice(TYPE_PREFIX.length);
}
