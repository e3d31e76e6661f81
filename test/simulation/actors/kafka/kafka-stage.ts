/** What the actors of the Kafka stream share. */
import type { KafkaChecker } from "../../checkers/kafka-checker.ts";
import type { Client } from "../../clients/client.ts";
import type { Stage } from "../../clients/stage.ts";

export const KAFKA_TOPIC = "kafka";
/** It belongs to the Kafka checker, not to the model of plain streams, and is never deleted. */
export const KAFKA_STREAM = `/${KAFKA_TOPIC}`;

export interface KafkaStage {
  readonly stage: Stage;
  readonly client: Client;
  readonly checker: KafkaChecker;
  isCreated: boolean;
  /** The forks of the stream. They get no records of their own. */
  readonly forks: string[];
  /** The last append time that a client has seen. Create times are drawn around it. */
  appendTimeMs: number;
}
