/**
 * Turns a message of the AI SDK back into the chunks from which a page builds it.
 *
 * A replay replaces the page's copy of an answer, so it must hold the whole answer. The earlier runs do not: the outputs of the page's own
 * tools and the user's approvals never passed through them, and they may have expired.
 *
 * Older versions reject a field that they do not know. So a chunk has an optional field only if the part has it.
 */
import type { JsonObject } from "../../lib/encoding/json-value.ts";
import type { SdkFeatures } from "./ai-sdk.ts";

/** A `UIMessage` of the AI SDK. */
export interface RelayMessage {
  /** Identifies the message within its chat. */
  readonly id: string;
  /** `assistant` for an answer. */
  readonly role: string;
  /** The application's own data about the message. */
  readonly metadata?: unknown;
  /** Its texts, tool calls, files and so on, in order. */
  readonly parts: readonly object[];
}

type Part = JsonObject & { readonly type: string; readonly approval?: JsonObject };

/** What the SDK tells the model of a denial without a reason. */
const DENIAL_TEXT = "Tool call execution denied.";

export function chunksOfMessage({ id, metadata, parts }: RelayMessage, sdk: SdkFeatures): object[] {
  const start = { type: "start", messageId: id, messageMetadata: metadata };
  return [start, ...parts.flatMap((part, index) => chunksOfPart(part as Part, index, sdk))];
}

function chunksOfPart(part: Part, index: number, sdk: SdkFeatures): object[] {
  const { type } = part;
  if (type === "step-start") return [{ type: "start-step" }];
  if (type === "text" || type === "reasoning") return chunksOfText(part, index);
  if (type === "dynamic-tool" || type.startsWith("tool-")) return chunksOfTool(sdk.hasApprovalResponses ? part : withoutDecision(part));
  // The chunk of a file, a source or the application's data has the same fields as its part.
  return [part];
}

function chunksOfText(part: Part, index: number): object[] {
  const { type, id = `part-${index}`, text, state, providerMetadata, citations } = part;
  const chunks = [
    { type: `${type}-start`, id, providerMetadata },
    { type: `${type}-delta`, id, delta: text },
  ];
  return state === "streaming" ? chunks : [...chunks, { type: `${type}-end`, id, citations }];
}

function chunksOfTool(part: Part): object[] {
  const { toolCallId, state, input, rawInput, errorText, providerExecuted } = part;
  const dynamic = part.type === "dynamic-tool" ? true : undefined;
  const call = {
    toolCallId,
    toolName: dynamic ? part.toolName : part.type.slice("tool-".length),
    dynamic,
    providerExecuted,
    providerMetadata: part.callProviderMetadata,
    title: part.title,
    toolMetadata: part.toolMetadata,
  };
  if (state === "input-streaming") {
    const delta = { type: "tool-input-delta", toolCallId, inputTextDelta: rawInput ?? JSON.stringify(input) ?? "" };
    return [{ type: "tool-input-start", ...call, inputEncoding: part.inputEncoding }, delta];
  }
  if (state === "output-error" && input === undefined) return [{ type: "tool-input-error", ...call, input: rawInput ?? null, errorText }];

  const inputChunk = { type: "tool-input-available", ...call, input: input ?? null };
  const approval = chunksOfApproval(part);
  if (state === "output-denied") return [inputChunk, ...approval, { type: "tool-output-denied", toolCallId }];
  if (state !== "output-available" && state !== "output-error") return [inputChunk, ...approval];

  const result = state === "output-error" ? { errorText } : { output: part.output ?? null, preliminary: part.preliminary };
  const outputChunk = { type: `tool-${state}`, toolCallId, dynamic, ...result, providerMetadata: part.resultProviderMetadata };
  if (dynamic) return [inputChunk, ...approval, outputChunk];
  // A page calls `onToolCall` unless the provider runs the tool, and would replace this output with a new one. So the call names the
  // provider, and the output corrects that. Version 5 ignores the correction for a dynamic tool.
  return [{ ...inputChunk, providerExecuted: true }, ...approval, { ...outputChunk, providerExecuted: providerExecuted ?? false }];
}

function chunksOfApproval({ toolCallId, approval }: Part): object[] {
  if (!approval) return [];
  const { id: approvalId, approved, reason, requestReason, descriptor, ...others } = approval;
  const request = {
    ...others,
    type: "tool-approval-request",
    approvalId,
    toolCallId,
    reason: requestReason,
    approvalDescriptor: descriptor,
  };
  return approved === undefined ? [request] : [request, { type: "tool-approval-response", approvalId, approved, reason }];
}

/**
 * Version 6 has no chunk for the user's decision, and rejects a message with an approval that lacks it. So the approval is left out, and a
 * denial becomes the error that the model is told of anyway.
 */
function withoutDecision(part: Part): Part {
  const { approval, ...call } = part;
  if (approval?.approved === undefined) return part;
  return approval.approved ? call : { ...call, state: "output-error", errorText: approval.reason ?? DENIAL_TEXT };
}
