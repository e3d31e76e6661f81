/** FindCoordinator. Any node answers it. */
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { NO_BROKER } from "../brokers.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import type { GroupCall } from "./group-call.ts";

const GROUP_KEY = 0;
const TRANSACTION_KEY = 1;

export async function findCoordinator(
  { body, version }: KafkaRequest<"FindCoordinator">,
  call: GroupCall,
): Promise<ResponseBody<"FindCoordinator">> {
  await refreshView(call.context.metadata);
  const brokers = call.context.brokers.list();
  const find = (key: string) => {
    const reject = (errorCode: number, errorMessage: string | null) => ({
      key,
      nodeId: NO_BROKER,
      host: "",
      port: -1,
      errorCode,
      errorMessage,
    });
    // librdkafka retries every error but a failed authorization.
    if (body.keyType === TRANSACTION_KEY) {
      return reject(ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "PicoMQ does not support transactions; remove transactional.id");
    }
    if (body.keyType !== GROUP_KEY) return reject(ERROR_CODES.INVALID_REQUEST, "PicoMQ has coordinators only for consumer groups");
    try {
      call.authorize();
      const broker = call.coordinatorOf(call.storedNameOf(key), brokers);
      if (broker === null) return reject(ERROR_CODES.COORDINATOR_NOT_AVAILABLE, "the group's node is down, or has no Kafka listener");
      return { key, nodeId: broker.nodeId, host: broker.host, port: broker.port, errorMessage: null };
    } catch (error) {
      return reject(call.errorCodeOf(error), null);
    }
  };
  return version >= 4 ? { coordinators: body.coordinatorKeys.map(find) } : find(body.key);
}
