/**
 * Merges a page's copy of an answer into the saved one.
 *
 * The page's copy may be cut off or out of date, so it gives only what the saved answer lacks: the outputs of tool calls, the user's
 * decisions, and steps that have not been saved. It never changes a saved text, input, output or decision.
 */
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";
import type { RelayMessage } from "../message-chunks.ts";

type Part = JsonObject;

export function partsOf({ parts }: RelayMessage): readonly Part[] {
  return parts as readonly Part[];
}

export function hasContent(message: RelayMessage): boolean {
  return partsOf(message).some(({ type }) => type !== "step-start");
}

/** For the answer that the request continues. Returns null if the user's decision contradicts a saved one, which may have taken effect. */
export function continueAnswer<Message extends RelayMessage>(saved: Message, copy: Message): Message | null {
  const copies = callsOf(copy);
  for (const [id, call] of callsOf(saved)) {
    const decisions = [decisionOf(call), decisionOf(copies.get(id))];
    if (decisions.includes(true) && decisions.includes(false)) return null;
  }
  return mergeAnswer(saved, copy, (call, approval) => ({ ...call, state: "approval-responded", approval }));
}

/**
 * For an answer that another message follows. The SDK acts on decisions only in the last message. So a denial becomes the call's outcome,
 * and an approval is left out, because it would look as if the tool had begun to run.
 */
export function settleAnswer<Message extends RelayMessage>(saved: Message, copy: Message): Message {
  return mergeAnswer(saved, copy, (call, approval) => (approval.approved ? call : { ...call, state: "output-denied", approval }));
}

/** Returns a call that has waited for approval, after the user's decision. */
type Decide = (call: Part, approval: JsonObject) => Part;

function mergeAnswer<Message extends RelayMessage>(saved: Message, copy: Message, decide: Decide): Message {
  const copies = callsOf(copy);
  const parts = partsOf(saved).map((part) => {
    const copyOfCall = copies.get(part.toolCallId);
    return copyOfCall === undefined ? part : mergeCall(part, copyOfCall, decide);
  });
  return { ...saved, parts: [...parts, ...unsavedSteps(saved, copy)] };
}

function mergeCall(call: Part, copy: Part, decide: Decide): Part {
  if (hasOutput(call) || decisionOf(call) === false) return call;
  const approval = decidedApproval(call, copy);
  if (!hasOutput(copy)) return approval !== null && call.state === "approval-requested" ? decide(call, approval) : call;
  // The SDK accepts an output only with a granted approval, or with none.
  const { approval: _approval, preliminary: _preliminary, output: _output, ...open } = call;
  const result = copy.state === "output-error" ? { errorText: copy.errorText } : { output: copy.output };
  return { ...open, state: copy.state, ...result, ...(approval?.approved === true && { approval }) };
}

/** Returns the call's approval with the saved decision, or else with the page's. Returns null if there is neither. */
function decidedApproval(call: Part, copy: Part): JsonObject | null {
  if (!isObject(call.approval)) return null;
  if (decisionOf(call) !== undefined) return call.approval;
  if (!isObject(copy.approval) || decisionOf(copy) === undefined) return null;
  const { approved, reason } = copy.approval;
  return { ...call.approval, approved, ...(reason !== undefined && { reason }) };
}

/**
 * Returns the page's further steps, which it has if the backend has died or has yet to save them. Only new tool calls show that they are
 * new: after a reconnect, some versions of the SDK have the same steps twice.
 */
function unsavedSteps(saved: RelayMessage, copy: RelayMessage): Part[] {
  const savedCalls = callsOf(saved);
  const copies = callsOf(copy);
  if ([...savedCalls.keys()].some((id) => !copies.has(id))) return [];
  const parts = stepsOf(copy).slice(stepsOf(saved).length).flat();
  const ids = parts.filter(isCall).map(({ toolCallId }) => toolCallId);
  return ids.length > 0 && !ids.some((id) => savedCalls.has(id)) ? parts : [];
}

/** Leaves out the empty steps, which a stop adds to only one side. */
function stepsOf(message: RelayMessage): Part[][] {
  const steps: Part[][] = [];
  for (const part of partsOf(message)) {
    if (part.type === "step-start") steps.push([]);
    steps.at(-1)?.push(part);
  }
  return steps.filter((step) => step.length > 1);
}

function callsOf(message: RelayMessage): ReadonlyMap<unknown, Part> {
  const calls = partsOf(message).filter(isCall);
  return new Map(calls.map((call) => [call.toolCallId, call]));
}

function isCall({ toolCallId }: Part): boolean {
  return typeof toolCallId === "string";
}

function hasOutput({ state, preliminary }: Part): boolean {
  return state === "output-error" || (state === "output-available" && preliminary !== true);
}

function decisionOf(call: Part | undefined): boolean | undefined {
  const approval = call?.approval;
  return isObject(approval) && typeof approval.approved === "boolean" ? approval.approved : undefined;
}
