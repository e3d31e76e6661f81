/** How a test performs the action of one row. */
import type { Admin } from "kafkajs";
import type { Caller } from "./caller.ts";

/** What one attempt works on. No two attempts share a name. */
export interface Scene {
  readonly root: Caller;
  /** The name of the queue, group, subscription or token, and Kafka's name for `stream`. */
  readonly name: string;
  /** `/{name}`, which is also the queue's source and the subscription's root. */
  readonly stream: string;
  /** A folder for files. */
  readonly folder: string;
  /** What `prepare` has returned, such as the reference of a job. */
  readonly prepared: string;
}

export type Way = (caller: Caller, scene: Scene) => Promise<unknown>;

export interface Action {
  /** Runs before each attempt, with the root token. */
  readonly prepare?: Way;
  /** Runs on a cluster of the nodes 1 and 2. */
  readonly needsCluster?: boolean;
  readonly ways: Readonly<Record<string, Way>>;
}

/** By the text in the first column. */
export type Actions = Readonly<Record<string, Action>>;

/** A list refuses nothing, but leaves out what the token does not cover. */
export class NotListed extends Error {}

export async function requireListed(list: Promise<unknown>, name: string): Promise<void> {
  const text = JSON.stringify(await list);
  if (!text.includes(name)) throw new NotListed(`${name} is not in ${text}`);
}

export function withKafkaAdmin<Result>(caller: Caller, use: (admin: Admin) => Promise<Result>): Promise<Result> {
  return caller.kafka((kafka) => kafka.admin(), use);
}
