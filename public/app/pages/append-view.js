/** The Append tab. The server accepts any body, so this page checks that a JSON stream gets valid JSON. */
import { permissions, REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { showToast } from "../dialogs.js";
import { choiceRow, element, field, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { isJsonText, isJsonType } from "../record-body.js";
import { errorMessage, UnreachableError } from "../requests.js";
import { streamHref } from "../routes.js";
import { appendRecords } from "../streams-api.js";
import { typedText } from "../typed-values.js";
import { draftOf } from "./append-drafts.js";

const LINES_MAX = 10_000;

const UNKNOWN_HEAD = { contentType: null, topicKind: null, isCompact: false };

const INPUT_MODES = [
  ["one", "One record"],
  ["lines", "One per line"],
  ["base64", "Base64"],
];

export async function showAppendView(container, { name, stream, signal }) {
  // A token may append to a stream without being allowed to see its state.
  const head = permissions.refusalOf(REQUESTS.describeStream) === null ? await stream.waitForHead() : UNKNOWN_HEAD;
  if (signal.aborted) return;
  const body = element("textarea", { class: "mono", rows: "8", spellcheck: "false" });
  const key = element("input", { type: "text", class: "mono", autocomplete: "off", spellcheck: "false" });
  const headers = element("textarea", { class: "mono short", rows: "2", spellcheck: "false", placeholder: "trace-id: 4bf92f35" });
  const button = restrict(element("button", { type: "submit", class: "primary" }, "Append"), REQUESTS.append);
  const problem = element("p", { class: "form-problem", role: "alert" });
  const done = element("p", { class: "list-status", role: "status" });
  const note = element("p", { class: "hint" });
  const draft = draftOf(name);
  for (const [part, input] of Object.entries({ body, key, headers })) {
    input.value = draft[part];
    input.addEventListener("input", () => (draft[part] = input.value));
  }
  let isSending = false;
  const keyHint =
    head.topicKind === null
      ? head.isCompact
        ? "Compaction keeps the latest record of each key"
        : "Stored with each record"
      : "Records with the same key stay in order; without one they go to any segment";
  const form = element(
    "form",
    { class: "panel form-panel" },
    choiceRow("What to append", INPUT_MODES, draft.mode, (chosen) => {
      draft.mode = chosen;
      updateForm();
    }),
    field("Body", body),
    note,
    field("Key (optional)", key, `${keyHint}. Put a key in double quotes to keep spaces at its ends`),
    field("Headers (optional)", headers, "One per line, as name: value. Each record gets all of them"),
    problem,
    element("div", { class: "form-actions" }, button, done),
  );
  container.append(form);
  const isJson = head.contentType !== null && isJsonType(head.contentType);
  const updateForm = () => {
    const isClosed = stream.head?.isClosed === true;
    // The append that has emptied the draft may be from an earlier visit to this tab.
    if (draft.body === "") body.value = "";
    button.disabled = isClosed || isSending;
    const hint = isClosed ? `The ${stream.noun} is closed: nothing can be appended.` : modeHint(draft.mode, isJson, head.contentType);
    setText(note, button.ariaDisabled === null ? hint : button.title);
  };
  stream.listen(updateForm, signal);
  updateForm();

  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (button.disabled) return;
    setText(problem, "");
    setText(done, "");
    const text = body.value;
    const { records, message } = makeRecords({ text, key: typedText(key), headerText: headers.value, mode: draft.mode, isJson });
    if (records === null) {
      setText(problem, message);
      body.focus();
      return;
    }
    isSending = true;
    updateForm();
    try {
      const { segment, from } = await appendRecords(name, records);
      const count = formatNumberOf(records.length, "record");
      const part = segment === null ? "" : ` of ${head.topicKind === "partitioned" ? "partition" : "segment"} ${segment}`;
      const position = `offset ${formatCount(from)}${part}`;
      const mayRead = permissions.refusalOf(REQUESTS.readStream) === null;
      const link = mayRead ? element("a", { href: streamHref(name, { segment, from }) }, position) : position;
      done.replaceChildren(`${count} durable`, ...(from === null ? [] : [" at ", link]));
      showToast(`Appended ${count} to ${name}`);
      // The user may have begun the next record meanwhile.
      if (draft.body === text) draft.body = "";
      await stream.refreshAll();
    } catch (error) {
      setText(
        problem,
        error instanceof UnreachableError
          ? `${error.message}: the append may have succeeded, so check the records before you retry`
          : errorMessage(error),
      );
    }
    isSending = false;
    updateForm();
  });
}

function modeHint(mode, isJson, contentType) {
  if (mode === "base64") return "Standard base64 with padding; the bytes become one record.";
  if (contentType === null) return "Your token may not see the stream's content type, so the text is stored without a check.";
  if (isJson)
    return mode === "lines"
      ? "This is a JSON stream: each line must be one JSON value."
      : "This is a JSON stream: the body must be one JSON value.";
  return mode === "lines"
    ? "Each line becomes a record; empty lines are skipped."
    : `The text becomes one record of ${contentType}, in UTF-8.`;
}

/** Returns `{ records }`, or `{ records: null, message }` if the input is invalid. */
function makeRecords({ text, key, headerText, mode, isJson }) {
  const lines = headerText.split(/\r?\n/).filter((line) => line.trim() !== "");
  const invalidLine = lines.find((line) => line.trim().indexOf(":") < 1);
  if (invalidLine !== undefined) return { records: null, message: `The header "${invalidLine}" is not of the form name: value.` };
  const headers = lines.map((line) => ({ name: line.slice(0, line.indexOf(":")).trim(), value: line.slice(line.indexOf(":") + 1).trim() }));
  const common = { ...(key !== "" && { key }), ...(headers.length > 0 && { headers }) };
  if (mode === "base64") {
    const bytes = text.replace(/\s+/g, "");
    const isBase64 = bytes.length > 0 && bytes.length % 4 === 0 && /^[A-Za-z0-9+/]+={0,2}$/.test(bytes);
    return isBase64 ? { records: [{ ...common, body_b64: bytes }] } : { records: null, message: "This is not base64 with padding." };
  }
  const typedLines = mode === "lines" ? text.split(/\r?\n/) : [text];
  const bodies = typedLines.filter((line) => line !== "");
  if (bodies.length === 0) return { records: null, message: "There is nothing to append: enter a body." };
  if (bodies.length > LINES_MAX)
    return { records: null, message: `${bodies.length} lines exceed the limit of ${LINES_MAX} records per append.` };
  const invalidIndex = isJson ? typedLines.findIndex((line) => line !== "" && !isJsonText(line)) : -1;
  if (invalidIndex >= 0)
    return {
      records: null,
      message: `${mode === "lines" ? `Line ${invalidIndex + 1}` : "The body"} is not JSON, and this is a JSON stream.`,
    };
  return { records: bodies.map((body) => ({ ...common, body })) };
}
