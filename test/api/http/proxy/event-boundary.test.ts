import { expect, test } from "bun:test";
import { EventBoundary } from "../../../../src/api/http/proxy/event-boundary.ts";

const PAGE = `event: data\ndata:event: control\ndata:\ndata:${"x".repeat(600)}:\n\nevent: control\ndata:{}\nid: 1\n\n`;
const STREAM = `${PAGE}:\n\n${PAGE}`;
const BOUNDARIES = [0, PAGE.length, PAGE.length + 3, STREAM.length];

test("from every position, the next boundary is the end of a control event or a comment", () => {
  for (let position = 0; position <= STREAM.length; position++) {
    const boundary = new EventBoundary();
    boundary.advance(Buffer.from(STREAM.slice(0, position)));
    const next = BOUNDARIES.find((candidate) => candidate >= position) ?? Number.NaN;
    expect(boundary.find(Buffer.from(STREAM.slice(position)))).toBe(next - position);
    expect(boundary.find(Buffer.alloc(0))).toBe(next === position ? 0 : null);
  }
});
