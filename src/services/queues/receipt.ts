/** A receipt names one delivery of one message. Clients treat it as opaque. */

const RECEIPT = /^(\d{1,16})-(\d{1,16})-(\d{1,16})-(\d{1,16})$/;

export interface Receipt {
  readonly queueId: number;
  readonly streamId: number;
  readonly offset: number;
  /** Increases with each delivery of the message. */
  readonly leaseId: number;
}

export function formatReceipt({ queueId, streamId, offset, leaseId }: Receipt): string {
  return `${queueId}-${streamId}-${offset}-${leaseId}`;
}

/** Returns null if the text is not a receipt. */
export function parseReceipt(text: string): Receipt | null {
  const found = RECEIPT.exec(text);
  if (found === null) return null;
  return { queueId: Number(found[1]), streamId: Number(found[2]), offset: Number(found[3]), leaseId: Number(found[4]) };
}
