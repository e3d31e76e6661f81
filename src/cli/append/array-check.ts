/** Refuses a JSON array where the server refuses it as a plain body. The command sends batches, whose records the server does not look at. */

import { listNames } from "../../client/group/routes.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { QUEUES_PATH } from "../../client/queue/core/routes.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { isJsonWhiteSpace, OPEN_BRACKET } from "../../lib/encoding/ascii.ts";
import { isJson } from "../../lib/encoding/json-text.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { unlessDenied } from "../connection/credential.ts";
import { openTopic } from "../connection/open-stream.ts";
import type { OutageNotice } from "../connection/outage-notice.ts";
import { InvalidInput } from "./invalid-input.ts";

export class ArrayCheck {
  /** Set once the server has been asked, which only the first array causes. */
  #acceptsArrays = false;

  constructor(
    private readonly settings: ClientSettings,
    private readonly name: string,
    private readonly notice: OutageNotice,
  ) {}

  /** Whether `check` must be called for the record. */
  appliesTo(record: Uint8Array): boolean {
    if (this.#acceptsArrays) return false;
    let at = 0;
    while (isJsonWhiteSpace(record[at] ?? 0)) at += 1;
    return record[at] === OPEN_BRACKET && isJson(utf8Decoder.decode(record));
  }

  /** Throws `InvalidInput` if the stream has typed columns and no queue. */
  async check(firstLine: number): Promise<void> {
    this.#acceptsArrays = !(await this.#expectsObjects());
    if (this.#acceptsArrays) return;
    const problem = `line ${firstLine} has a JSON array, which as one record would leave all typed columns null`;
    throw new InvalidInput(`${problem}; jq -c '.[]' puts each element on its own line`, { kind: "correct", line: firstLine });
  }

  /** False if the token may not find out. */
  async #expectsObjects(): Promise<boolean> {
    const options = toClientOptions(this.settings, this.notice);
    const topic = openTopic(this.settings, this.name, options);
    const { columns = [] } = (await unlessDenied(topic.settings())) ?? {};
    if (columns.length === 0) return false;
    const queues = listNames(new Transport(options, picoError), QUEUES_PATH, {}, { stream: topic.name });
    return (await unlessDenied(Array.fromAsync(queues)))?.length === 0;
  }
}
