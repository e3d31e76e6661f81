/** The chunks of an answer with every kind of part, and every state of a tool, that a major version of the SDK has. */
const providerMetadata = { scripted: { signature: "abc" } };

function call(toolCallId: string, fields = {}) {
  return { type: "tool-input-available", toolCallId, toolName: "search", input: { query: toolCallId }, providerMetadata, ...fields };
}

const SINCE_5 = [
  { type: "start", messageId: "answer", messageMetadata: { model: "scripted" } },
  { type: "start-step" },
  { type: "reasoning-start", id: "thought" },
  { type: "reasoning-delta", id: "thought", delta: "Let me see." },
  { type: "reasoning-end", id: "thought", providerMetadata },
  { type: "text-start", id: "text", providerMetadata },
  { type: "text-delta", id: "text", delta: "Two\nlines 🙂" },
  { type: "text-end", id: "text" },
  { type: "file", mediaType: "text/plain", url: "data:,a" },
  { type: "source-url", sourceId: "page", url: "https://example.com", title: "A page" },
  { type: "source-document", sourceId: "paper", mediaType: "application/pdf", title: "A paper", filename: "a.pdf" },
  { type: "data-weather", id: "weather", data: { degrees: 1 } },
  { type: "data-weather", id: "weather", data: { degrees: 2 } },
  call("finished"),
  { type: "tool-output-available", toolCallId: "finished", output: { hits: [] } },
  call("failed"),
  { type: "tool-output-error", toolCallId: "failed", errorText: "no index" },
  { type: "finish-step" },
  { type: "start-step" },
  call("provided", { providerExecuted: true }),
  { type: "tool-output-available", toolCallId: "provided", output: null, providerExecuted: true },
  call("dynamic", { dynamic: true }),
  { type: "tool-output-available", toolCallId: "dynamic", output: 0, dynamic: true },
  call("preliminary"),
  { type: "tool-output-available", toolCallId: "preliminary", output: "so far", preliminary: true },
  { type: "tool-input-error", toolCallId: "invalid", toolName: "search", input: "{", errorText: "not JSON" },
  call("waiting"),
  { type: "tool-input-start", toolCallId: "cut", toolName: "search" },
  { type: "tool-input-delta", toolCallId: "cut", inputTextDelta: '{"query":"cu' },
  { type: "text-start", id: "cut" },
  { type: "text-delta", id: "cut", delta: "Unfini" },
];

const SINCE_6 = [
  call("described", { title: "Search", toolMetadata: { server: "a" } }),
  { type: "tool-output-available", toolCallId: "described", output: "", providerMetadata: { scripted: { item: 1 } } },
  call("asking"),
  { type: "tool-approval-request", toolCallId: "asking", approvalId: "open", signature: "signed", approvalDescriptor: { risk: 1 } },
];

const SINCE_7 = [
  call("approved"),
  { type: "tool-approval-request", toolCallId: "approved", approvalId: "yes", reason: "it costs money", isAutomatic: true },
  { type: "tool-approval-response", approvalId: "yes", approved: true, reason: "it is cheap" },
  call("denied"),
  { type: "tool-approval-request", toolCallId: "denied", approvalId: "no" },
  { type: "tool-approval-response", approvalId: "no", approved: false },
  { type: "tool-output-denied", toolCallId: "denied" },
  { type: "custom", kind: "scripted.summary", providerMetadata },
  { type: "reasoning-file", mediaType: "text/plain", url: "data:,b" },
];

export function chunksOfEveryKind(major: number): object[] {
  return [...SINCE_5, ...(major >= 6 ? SINCE_6 : []), ...(major >= 7 ? SINCE_7 : [])];
}
