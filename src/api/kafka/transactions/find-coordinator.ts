/** FindCoordinator, for groups and transactional ids. Any node answers it. */

import { sleep } from "../../../lib/clock.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { groupStreamName } from "../../../services/groups/core/group-service.ts";
import { coordinatorStreamOf } from "../../../services/transactions/coordinator-table.ts";
import { NO_BROKER } from "../brokers.ts";
import type { GroupCall } from "../groups/group-call.ts";
import { COORDINATOR_WAIT_MS_MAX } from "../limits.ts";
import { awaitRecovery } from "../recovery-wait.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import { TransactionCall } from "./transaction-call.ts";

const GROUP_KEY = 0;
const TRANSACTION_KEY = 1;
const LIBRDKAFKA_VERSION_MAX = 2;
const POLL_MS = 250;

/**
 * librdkafka's producer asks for a group's coordinator three times within half a second, and then never again. So its request waits for
 * a failover. Other clients keep asking, so their requests wait only while that holds up nothing else on their connection. The
 * library goes by many names, but it always gives one.
 */
export async function findCoordinator(request: KafkaRequest<"FindCoordinator">, call: GroupCall): Promise<ResponseBody<"FindCoordinator">> {
  const { clock } = call.context;
  const { clientSoftware, hasFetched, signal } = call.client;
  const mayWait = request.body.keyType === GROUP_KEY && request.version <= LIBRDKAFKA_VERSION_MAX && clientSoftware !== "" && !hasFetched;
  const endMs = clock.monotonicMs() + (mayWait ? COORDINATOR_WAIT_MS_MAX : 0);
  for (; ; await sleep(clock, POLL_MS, signal)) {
    const response = await findNow(request, call);
    if (response.errorCode !== ERROR_CODES.COORDINATOR_NOT_AVAILABLE || signal.aborted || clock.monotonicMs() >= endMs) return response;
  }
}

async function findNow({ body, version }: KafkaRequest<"FindCoordinator">, call: GroupCall): Promise<ResponseBody<"FindCoordinator">> {
  const { context, client } = call;
  await refreshView(context.metadata);
  const brokers = context.brokers.list();
  const find = async (key: string, mayWait: boolean) => {
    const reject = (errorCode: number, errorMessage: string | null) => ({
      key,
      nodeId: NO_BROKER,
      host: "",
      port: -1,
      errorCode,
      errorMessage,
    });
    if (body.keyType !== GROUP_KEY && body.keyType !== TRANSACTION_KEY)
      return reject(ERROR_CODES.INVALID_REQUEST, "PicoMQ has coordinators only for consumer groups and transactions");
    try {
      const name = body.keyType === GROUP_KEY ? groupStream(key, call) : transactionStream(key, call);
      const entry = mayWait ? context.metadata.view.streamByName(name) : null;
      if (entry !== null) await awaitRecovery(context, client, entry);
      const broker = context.brokers.coordinatorOf(name, entry === null ? brokers : context.brokers.list());
      if (broker === null) return reject(ERROR_CODES.COORDINATOR_NOT_AVAILABLE, "the coordinator's node is down, or has no Kafka listener");
      return { key, nodeId: broker.nodeId, host: broker.host, port: broker.port, errorMessage: null };
    } catch (error) {
      return reject(call.errorCodeOf(error), error instanceof KafkaError ? error.message : null);
    }
  };
  if (version < 4) return find(body.key, true);
  const keys = body.coordinatorKeys;
  return { coordinators: await Promise.all(keys.map((key) => find(key, keys.length === 1))) };
}

function groupStream(groupId: string, call: GroupCall): string {
  call.authorize();
  return groupStreamName(call.storedNameOf(groupId));
}

function transactionStream(transactionalId: string, { context, client }: GroupCall): string {
  const id = new TransactionCall(context, client).authorize(transactionalId, "describe");
  return coordinatorStreamOf(id);
}
