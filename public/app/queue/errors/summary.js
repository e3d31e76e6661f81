/** Finds the text of an error that says what went wrong. Its first line often does not, as in `ZodError: [`. */
import { isFrame } from "./stack.js";

const ISSUES_MAX = 3;
/** The queue keeps less of an error, but anyone who may append can write a finished job's record. */
const CHARACTERS_MAX = 2000;
/** Such a first line only quotes a query or a command. A long one would push the cause after it out of view. */
const INTRODUCTION = /^(?:\w*Error: )?(?:Failed query|Command failed): /;
const INTRODUCTION_CHARACTERS_MAX = 60;
/** What `pico queue work` puts before the end of a command's stderr. */
const COMMAND_PREFIX = /^(?:exit code \d+|ended by \w+): /;
const EXCEPTION_LINE = /^(?:(?:Uncaught |Exception in thread ".*" )?[\w.$]*(?:Error|Exception)\b|(?:error|panic|fatal):)/;
/** The line that a worker adds below the error. It is advice, and no cause. */
const FINAL_FAILURE_NOTE = /^The failure of the step ".*" is final,/;
/** The last line of the error of a dead letter whose job has taken messages. The server adds it. */
const TAKEN_MESSAGES_NOTE = /\n(This dead letter also holds \d+ later messages? .*)$/;
const PYTHON_FRAME = /^\s*File ".*", line \d+/;
const PYDANTIC_HEADING = /\d+ validation errors? for \S.*$/;
const JSON_START = /\s*[[{]+$/;
const JSON_MESSAGE = /"(?:message|msg)":\s*"((?:[^"\\\n]|\\.)*)/g;
const JSON_PATH = /"(?:path|loc)":\s*\[([^\]]*)\]/g;
/** A line that only announces the next one. */
const HEADING = /:$|^[\w.$]*(?:Error|Exception)$/;
/** Drizzle and Postgres print a query's values, which differ for each job. Drizzle's may be followed by the cause. */
const QUERY_VALUES = /^params:.*?(?:: |$)|^DETAIL: .*/;

/** Returns one line. */
export function summarizeError(error) {
  const [prefix = ""] = COMMAND_PREFIX.exec(error) ?? [];
  const lines = error
    .replace(TAKEN_MESSAGES_NOTE, "")
    .slice(prefix.length, CHARACTERS_MAX)
    .split(/[\r\n]/)
    .map((line) => line.trimEnd())
    .filter((line) => line !== "" && !FINAL_FAILURE_NOTE.test(line));
  const start = startOfPythonException(lines) ?? (prefix === "" ? 0 : startOfCommandError(lines));
  const [first = "", ...later] = lines.slice(start);
  return (prefix + summarizeMessage(first, later)).replace(/\s+/g, " ").trim();
}

/** Returns the sentence that a summary leaves out, or an empty text if the job has taken no messages. */
export function takenMessagesNoteOf({ error = "" }) {
  return TAKEN_MESSAGES_NOTE.exec(error)?.[1] ?? "";
}

/** Python prints the exception after its frames. If that end is cut off, the innermost frame says most. Returns null for other errors. */
function startOfPythonException(lines) {
  const lastFrame = lines.findLastIndex((line) => PYTHON_FRAME.test(line));
  if (lastFrame < 0) return null;
  const start = lines.findIndex((line, at) => at > lastFrame && /^\S/.test(line));
  if (start >= 0) return start;
  return EXCEPTION_LINE.test(lines[0]) ? 0 : lastFrame;
}

/** A command may print anything before it fails. */
function startOfCommandError(lines) {
  const start = lines.findLastIndex((line) => EXCEPTION_LINE.test(line));
  if (start >= 0) return start;
  const lastUnindented = lines.findLastIndex((line) => /^[^\s\]}]/.test(line) && !/^(?:Node\.js|Bun) v\d/.test(line));
  return Math.max(0, lastUnindented);
}

function summarizeMessage(first, later) {
  const details = later.filter((line) => !isFrame(line));
  if (PYDANTIC_HEADING.test(first)) return withIssues(first, pydanticIssuesOf(details));
  if (JSON_START.test(first)) {
    const issues = jsonIssuesOf(details.join("\n"));
    return issues.length === 0 ? [first, ...details].join(" ") : withIssues(first.replace(JSON_START, ""), issues);
  }
  const [next] = details;
  if (next === undefined || !HEADING.test(first)) return withLastLine(first, later);
  return withIssues(first, [summarizeMessage(next, later.slice(later.indexOf(next) + 1))]);
}

/** A message of several lines ends with its cause, or with the end of a command's stderr. */
function withLastLine(first, later) {
  if (PYTHON_FRAME.test(first)) return first;
  const firstFrame = later.findIndex(isFrame);
  const message = firstFrame < 0 ? later : later.slice(0, firstFrame);
  const last = message.map((line) => line.replace(QUERY_VALUES, "")).findLast((line) => /\p{L}/u.test(line));
  return last === undefined ? first : `${shortened(first)} … ${last}`;
}

/** It ends with a whole word if it can, because half of an id would keep equal errors from forming a group. */
function shortened(line) {
  if (line.length <= INTRODUCTION_CHARACTERS_MAX || !INTRODUCTION.test(line)) return line;
  return line.slice(0, INTRODUCTION_CHARACTERS_MAX).replace(/\s\S*$/, "");
}

function withIssues(heading, issues) {
  const distinct = [...new Set(issues)];
  const shown = distinct.length > ISSUES_MAX ? [...distinct.slice(0, ISSUES_MAX), "…"] : distinct;
  return [heading.replace(/:$/, ""), shown.join("; ")].filter(Boolean).join(": ");
}

/** The JSON is usually cut off, so it is not parsed. Each issue of zod has one path and one message, in either order. */
function jsonIssuesOf(json) {
  const paths = Array.from(json.matchAll(JSON_PATH), ([, steps]) =>
    steps
      .replace(/\s*,\s*/g, ".")
      .replaceAll('"', "")
      .trim(),
  );
  return Array.from(json.matchAll(JSON_MESSAGE), ([, escaped], at) => {
    const message = escaped.replace(/\\(["\\nrt])/g, (_, character) => (/\w/.test(character) ? " " : character));
    return paths[at] ? `${paths[at]}: ${message}` : message;
  });
}

/** Each issue is a line with the field, and an indented one with the message and the input. That of a whole model has no field. */
function pydanticIssuesOf(lines) {
  return lines.flatMap((line, at) => {
    if (!/^ {2}\S/.test(line)) return [];
    const message = line.trim().replace(/ [[(]type=.*/, "");
    return /^\S/.test(lines[at - 1] ?? "") ? `${lines[at - 1]}: ${message}` : message;
  });
}
