/** What one rule plays on: a group and a stream or topic of its own, and the members of the client under test. */
import { PicoClient, type PicoGroup, type PicoStream, type PicoTopic } from "../../../src/client/index.ts";
import type { FaultRule } from "../../client/case-stage.ts";
import { FaultProxy } from "../../client/fault-proxy.ts";
import { eventually } from "../../support/eventually.ts";
import { equal } from "../pico/expect.ts";
import type { MemberOptions } from "./protocol.ts";
import type { ClientProcess, RemoteMember } from "./remote-member.ts";

const KEY_COUNT = 10;
/** Only a broken rule waits this long. */
export const WAIT_MS_MAX = 120_000;

interface JoinOptions extends MemberOptions {
  readonly url?: string;
  /** The member is one of the other language. */
  readonly isOtherClient?: boolean;
}

export class Stage implements AsyncDisposable {
  /** Of the group, and of its stream or topic. */
  readonly name = `/${crypto.randomUUID()}`;
  readonly stream: PicoStream;
  readonly topic: PicoTopic;
  readonly group: PicoGroup;
  readonly #proxies: FaultProxy[] = [];
  #appendedCount = 0;

  constructor(
    private readonly url: string,
    private readonly client: ClientProcess,
    private readonly otherClient: ClientProcess,
  ) {
    const pico = new PicoClient({ url });
    this.stream = pico.stream(this.name);
    this.topic = pico.topic(this.name);
    this.group = pico.group(this.name);
  }

  /** Appends records whose values go on counting from 0. Creates a plain stream if the name is free. */
  async append(count: number): Promise<void> {
    const records = range(this.#appendedCount, count).map((value) => ({ key: `k${value % KEY_COUNT}`, body: String(value) }));
    if (this.#appendedCount === 0) await this.stream.ensure();
    this.#appendedCount += count;
    await this.topic.append(records);
  }

  join({ url = this.url, isOtherClient, ...options }: JoinOptions = {}): RemoteMember {
    return (isOtherClient ? this.otherClient : this.client).start({ url, group: this.name, names: [this.name], ...options });
  }

  /** Returns the values that a new member gets. */
  async drain(options: JoinOptions = {}): Promise<number[]> {
    const { error, values } = await this.join({ ...options, untilUpToDate: true }).run();
    equal(error, null, "the error of the loop");
    return values;
  }

  /** Returns the URL of a proxy in front of the node. */
  async proxy(rule: FaultRule): Promise<string> {
    const proxy = await FaultProxy.start(this.url, rule);
    this.#proxies.push(proxy);
    return proxy.url;
  }

  /** The sum of the committed positions. */
  async committedCount(): Promise<number> {
    return Object.values(await this.group.offsets()).reduce((sum, { position }) => sum + position, 0);
  }

  async memberIds(): Promise<string[]> {
    return (await this.group.describe()).members.map(({ memberId }) => memberId);
  }

  /** Adds a member that takes its units, and is never heard from again. */
  async addDeadMember(sessionTimeoutMs: number): Promise<void> {
    const body = JSON.stringify({ subscription: [this.name], incremental: true, sessionTimeoutMs });
    const response = await fetch(`${this.url}/_groups/${encodeURIComponent(this.name)}/members`, { method: "POST", body });
    equal(response.status, 200, "the status of the join");
  }

  /** Removes a member, as the expiry of its session does. */
  async removeMember(): Promise<void> {
    const [memberId] = await this.memberIds();
    const response = await fetch(`${this.url}/_groups/${encodeURIComponent(this.name)}/members/${memberId}`, { method: "DELETE" });
    equal(response.status, 204, "the status of the removal");
  }

  async until(condition: () => boolean | Promise<boolean>): Promise<void> {
    await eventually(condition, WAIT_MS_MAX);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const proxy of this.#proxies) await proxy.close();
  }
}

export function range(from: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => from + index);
}

/** Checks that the values are those, once each and in order per key. */
export function checkInKeyOrder(values: readonly number[], from: number, count: number): void {
  const byKey = (left: number, right: number) => (left % KEY_COUNT) - (right % KEY_COUNT);
  equal(values.toSorted(byKey), range(from, count).sort(byKey), "the values by key");
}
