/** The names, URLs and ARNs of queues. Only the name in a URL or an ARN counts, so any host, account and region is accepted. */

/** There are no accounts, but clients expect twelve digits. */
export const ACCOUNT_ID = "000000000000";
export const REGION_DEFAULT = "us-east-1";
export const FIFO_SUFFIX = ".fifo";

const NAME_LENGTH_MAX = 80;

export function isQueueName(name: string): boolean {
  return name.length <= NAME_LENGTH_MAX && /^[\w-]+(\.fifo)?$/.test(name);
}

/** `origin` is where the client reached the listener, because some SDKs send their next request to the URL's host. */
export function queueUrl(origin: string, name: string): string {
  return `${origin}/${ACCOUNT_ID}/${name}`;
}

export function nameInUrl(url: string): string {
  const path = url.endsWith("/") ? url.slice(0, -1) : url;
  return path.slice(path.lastIndexOf("/") + 1);
}

export function queueArn(region: string, name: string): string {
  return `arn:aws:sqs:${region}:${ACCOUNT_ID}:${name}`;
}

/** Returns null if the text is not the ARN of a queue. */
export function nameInArn(arn: string): string | null {
  return /^arn:[\w-]+:sqs:[\w-]*:\w*:([^:]+)$/.exec(arn)?.[1] ?? null;
}
