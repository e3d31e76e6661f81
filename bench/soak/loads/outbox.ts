/** An application commits rows to its outbox, and rolls some back. A reader follows the topic that they are for. */
import { Ledger } from "../ledger.ts";
import { atRate, inBackground, type LoadContext, makeNumbered, numberOf, RETENTION_MS } from "../load.ts";
import { startSecondReads } from "../second-reads.ts";

const TRANSACTIONS_PER_SECOND = 2;
const TRANSACTION_ROWS = 5;
const ROW_BYTES = 500;

const isRolledBack = (transaction: number): boolean => transaction % 10 === 9;

export async function outbox(context: LoadContext): Promise<string> {
  const { client, applicationDatabase } = context.site;
  const topic = client.topic("/invoices");
  await topic.create({ partitions: 3, retentionMs: RETENTION_MS });
  const ledger = new Ledger("rows of the outbox", context.reportProblem);

  await using _secondReads = startSecondReads(context, "/invoices", ledger, numberOf);
  await using _reader = inBackground(context, async (signal) => {
    for await (const record of topic.records({ signal })) {
      const number = numberOf(record.json());
      if (isRolledBack(Math.floor(number / TRANSACTION_ROWS))) context.reportProblem(`row ${number} was relayed, but never committed`);
      ledger.see(number, `${record.segment} ${record.seq}`, String(Math.floor(number / TRANSACTION_ROWS)));
    }
  });
  await atRate(TRANSACTIONS_PER_SECOND, context, async (transaction) => {
    const numbers = Array.from({ length: TRANSACTION_ROWS }, (_, at) => transaction * TRANSACTION_ROWS + at);
    const rows = numbers.map((number) => ({ key: String(transaction), body: JSON.stringify(makeNumbered(number, ROW_BYTES)) }));
    const { text, values } = topic.outboxStatement(rows);
    const connection = await applicationDatabase.reserve();
    try {
      await connection.unsafe("BEGIN");
      await connection.unsafe(text, values);
      await connection.unsafe(isRolledBack(transaction) ? "ROLLBACK" : "COMMIT");
    } finally {
      connection.release();
    }
    if (isRolledBack(transaction)) return;
    for (const number of numbers) ledger.acknowledge(number);
  });
  return await ledger.settle();
}
