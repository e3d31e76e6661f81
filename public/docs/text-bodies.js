// A record can have any content type, so the document gives it as bytes, for which Swagger UI offers only a file. This adds types that can be
// typed. The document itself stays without them, because generated clients would get a kind of body for each.

const STREAM_PATH = "/pico/{name}";

/** A plugin of Swagger UI. */
export function offerTextBodies() {
  const updateJsonSpec = (update) => (spec) => update(withTextBodies(spec));
  return { statePlugins: { spec: { wrapActions: { updateJsonSpec } } } };
}

function withTextBodies(spec) {
  const copy = structuredClone(spec);
  const { put: create, post: append } = copy.paths[STREAM_PATH];
  const textTypes = { "text/plain": { schema: { type: "string" }, example: "hello" }, "application/json": { example: { total: 42 } } };
  // The first type is chosen at the start, and a new stream should get no example as its record.
  create.requestBody.content = { ...create.requestBody.content, ...textTypes };
  append.requestBody.content = { ...textTypes, ...append.requestBody.content };
  return copy;
}
