/**
 * Finds the state of the cluster's outbox from any node. It asks every node whether it has an outbox and relays. It then has one of them
 * survey the table: the relay's node if there is one, because only that knows why a stream waits.
 */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import type { OutboxSurvey } from "../../../io/sql/outbox/survey.ts";
import { withTimeout } from "../../../lib/async/with-timeout.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf, unavailable } from "../../../lib/errors.ts";
import type { RegistrationEntry } from "../../../metadata/state/entries.ts";
import { isRehearsal } from "../../../metadata/state/restores.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { OutboxSampler } from "./outbox-sampler.ts";

const PEER_WAIT_MS = 3000;
/** Longer than the default timeout for connecting, whose error says more. */
const SURVEY_WAIT_MS = 6000;

interface Question {
  readonly wantsSurvey: boolean;
}

/** What a node with `--outbox` knows. */
export interface NodeOutbox {
  readonly database: string;
  readonly isActive: boolean;
  readonly problem: string | null;
  /** Null if it was not wanted, or has failed. */
  readonly survey: OutboxSurvey | null;
  /** Why the survey's streams wait, if the relay knows. */
  readonly waits: readonly { readonly stream: string; readonly reason: string }[];
}

interface Reply {
  /** Null without `--outbox`. */
  readonly outbox: NodeOutbox | null;
}

export interface OutboxReport {
  /** Null if no node that responded has an outbox. */
  readonly outbox: NodeOutbox | null;
  readonly relayNodeId: number | null;
  readonly leaseHolderId: number | null;
  readonly nodesWithoutOutbox: readonly number[];
  readonly silentNodes: readonly number[];
  readonly isRehearsal: boolean;
}

export class ClusterOutbox {
  readonly #send: PeerSender<Question, Reply>;

  /** `sampler` is null without `--outbox`. */
  constructor(
    private readonly clock: Clock,
    private readonly core: Pick<NodeCore, "metadata" | "router" | "peers" | "outbox">,
    private readonly sampler: OutboxSampler | null,
  ) {
    this.#send = core.peers.define("outbox", (question: Question) => this.#reply(question));
  }

  async read(): Promise<OutboxReport> {
    const { view, lease } = this.core.metadata;
    const nodes = [...view.unendedRegistrations()].filter(({ state }) => state === "live");
    const asked = await Promise.all(nodes.map(async (node) => ({ node, reply: await this.#ask(node, { wantsSurvey: false }) })));
    const idsOf = (some: typeof asked) => some.map(({ node }) => node.name.nodeId).sort((left, right) => left - right);
    const configured = asked.filter(({ reply }) => reply?.outbox != null);
    const relaying = configured.find(({ reply }) => reply?.outbox?.isActive === true);
    const chosen = relaying ?? configured[0];
    return {
      outbox: chosen?.reply?.outbox == null ? null : await this.#withSurvey(chosen.node, chosen.reply.outbox),
      relayNodeId: relaying?.node.name.nodeId ?? null,
      leaseHolderId: lease?.holder?.nodeId ?? null,
      nodesWithoutOutbox: idsOf(asked.filter(({ reply }) => reply?.outbox === null)),
      silentNodes: idsOf(asked.filter(({ reply }) => reply === null)),
      isRehearsal: isRehearsal(view),
    };
  }

  async #withSurvey(node: RegistrationEntry, known: NodeOutbox): Promise<NodeOutbox> {
    const reply = await this.#ask(node, { wantsSurvey: true });
    return reply?.outbox ?? { ...known, problem: known.problem ?? `node ${node.name.nodeId} did not respond; see pico admin nodes` };
  }

  /** Returns null if the node does not respond. */
  async #ask(node: RegistrationEntry, question: Question): Promise<Reply | null> {
    const { metadata, router } = this.core;
    if (sameRegistration(node.name, metadata.registration)) return this.#reply(question);
    const address = node.addresses.pico ?? node.addresses.durableStreams;
    if (address === null || router.isLost(node.name)) return null;
    const late = new AbortController();
    const timer = this.clock.schedule(PEER_WAIT_MS + (question.wantsSurvey ? SURVEY_WAIT_MS : 0), () => late.abort());
    const reply = await this.#send({ kind: "elsewhere", address, node: node.name }, question, late.signal).catch(() => null);
    timer.cancel();
    return reply;
  }

  async #reply({ wantsSurvey }: Question): Promise<Reply> {
    const { clock, core, sampler } = this;
    if (core.outbox === null || sampler === null) return { outbox: null };
    const { location } = core.outbox.status;
    let survey: OutboxSurvey | null = null;
    let surveyProblem: string | null = null;
    try {
      const tooSlow = () => unavailable(`the outbox in ${location} did not respond within ${SURVEY_WAIT_MS / 1000} s; check the database`);
      if (wantsSurvey) survey = await withTimeout(clock, SURVEY_WAIT_MS, sampler.survey(), tooSlow);
    } catch (error) {
      surveyProblem = messageOf(error);
    }
    const { isActive, problem, waiting } = core.outbox.status;
    const surveyed = new Set(survey?.waiting.groups.map(({ stream }) => stream));
    const waits = waiting.filter(({ stream }) => surveyed.has(stream)).map(({ stream, reason }) => ({ stream, reason }));
    return { outbox: { database: location, isActive, problem: problem?.message ?? surveyProblem, survey, waits } };
  }
}
