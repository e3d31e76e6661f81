import { expect, test } from "bun:test";
import { withoutErrors } from "../../../src/services/streams/output-errors.ts";

const HIDDEN = '"the job has failed"';
const MARKED = `{"name":"Error","message":${HIDDEN},"picoError":true}`;
const SEE_LOG = `"the queue hides errors, so see the worker's log"`;

test.each([
  ['{"type":"dead","error":"secret"}', `{"type":"dead","error":${HIDDEN}}`],
  [
    '{"type":"result","value":{"id":9007199254740993,"error":{"reason":"dead", "message" : "secret", "child":{"name":"a"}, "name":"JobError"}}}',
    `{"type":"result","value":{"id":9007199254740993,"error":{"reason":"dead", "message" : ${HIDDEN}, "child":{"name":"a"}, "name":"JobError"}}}`,
  ],
  [
    '{"type":"result","value":[{"message":"secret","cause":{"name":"JobError","message":"secret"},"name":"JobError"}]}',
    `{"type":"result","value":[{"message":${HIDDEN},"cause":{"name":"JobError","message":${HIDDEN}},"name":"JobError"}]}`,
  ],
  [
    '{"type":"progress","value":{"traceback":"secret","event":"failed","at":1e9,"exception":"a\\"b"},"step":"run","attempt":2}',
    `{"type":"progress","value":{"traceback":${SEE_LOG},"event":"failed","at":1e9,"exception":"a\\"b"},"step":"run","attempt":2}`,
  ],
  [
    '{"type":"progress","value":{"event":"started","at":1.50,"worker":"w","call":{"args":["secret"]},"priority":0},"repeat":true}',
    '{"type":"progress","value":{"event":"started","at":1.50},"repeat":true}',
  ],
  ['{"type":"progress","value":{"picoResultError":"secret"}}', `{"type":"progress","value":{"picoResultError":${SEE_LOG}}}`],
  [
    '{"type":"result","value":[1.50,{"code":"secret","cause":{"message":"secret"},"picoError" : true},{"picoError":true}]}',
    `{"type":"result","value":[1.50,${MARKED},${MARKED}]}`,
  ],
  [
    '{"type":"progress","value":{"a":[{"picoError":true}],"b":{"picoError":true},"picoError":true,"c":{"picoError":true}},"step":"run"}',
    `{"type":"progress","value":${MARKED},"step":"run"}`,
  ],
])("%s loses its error, and keeps the rest of its text", (event, shown) => {
  expect(withoutErrors(event)).toBe(shown);
});

test.each([
  '{"type":"result","value":{"type":"dead","error":"kept"}}',
  '{"type":"result","value":[{"name":"JobError"},{"message":"kept"}]}',
  '{"type":"result","value":{"name":"JobError","cause":{"message":"kept"}}}',
  '{"type":"result","value":["name","JobError","message","kept"]}',
  '{"type":"result","value":"{\\"name\\":\\"JobError\\",\\"message\\":\\"kept\\"}"}',
  '{"type":"progress","value":{"event":"started","at":1,"worker":"Ann","call":{"to":"Bob"}}}',
  '{"type":"result","value":[{"picoError":false,"ok":true},{"picoError":[true]},{"picoError":"true"},["picoError",true]]}',
  '{"type":"dead" is not JSON',
])("%s has no error", (event) => {
  expect(withoutErrors(event)).toBe(event);
});
