/** All cases of the client. */

import { durableCases } from "./cases/durable-cases.ts";
import { faultCases } from "./cases/fault-cases.ts";
import { filesCases } from "./cases/files-cases.ts";
import { groupCases } from "./cases/group-cases.ts";
import { inputCases } from "./cases/input-cases.ts";
import { latestCases } from "./cases/latest-cases.ts";
import { liveCases } from "./cases/live-cases.ts";
import { outageCases } from "./cases/outage-cases.ts";
import { payloadCases } from "./cases/payload-cases.ts";
import { picoCases } from "./cases/pico-cases.ts";
import { producerCases } from "./cases/producer-cases.ts";
import { queueCases } from "./cases/queue-cases.ts";
import { relayCases } from "./cases/relay-cases.ts";
import { retentionCases } from "./cases/retention-cases.ts";
import { startCases } from "./cases/start-cases.ts";
import { topicCases } from "./cases/topic-cases.ts";
import type { ClientCase } from "./client-suite.ts";

export const clientCases: readonly ClientCase[] = [
  ...picoCases,
  ...durableCases,
  ...inputCases,
  ...liveCases,
  ...latestCases,
  ...producerCases,
  ...faultCases,
  ...outageCases,
  ...retentionCases,
  ...startCases,
  ...topicCases,
  ...groupCases,
  ...queueCases,
  ...relayCases,
  ...payloadCases,
  ...filesCases,
];
