/** Reports the acts of Kafka requests to the audit log. An API can report only the acts that it declares in `wire/apis.ts`. */
import { assert } from "../../lib/assert.ts";
import type { Act } from "../../services/audit/acts.ts";
import type { Call, KafkaContext } from "./handler.ts";
import { APIS, type Api, type ApiName } from "./wire/apis.ts";

export type Audit = <Result>(acts: readonly Act[], perform: () => Promise<Result>) => Promise<Result>;

export function auditOf({ auditor }: Pick<KafkaContext, "auditor">, api: ApiName, { grant, clientHost }: Call): Audit {
  const { acts: declared = [] }: Api = APIS[api];
  return (acts, perform) => {
    for (const { act } of acts) assert(declared.includes(act), `${api} declares the act ${act}`);
    return auditor.audit({ protocol: "kafka", grant, address: clientHost }, acts, perform);
  };
}
