/** The dashboard's calls that concern consumer groups. The admin listener forwards them to the group's coordinator. */
import { sendForJson, sendForText } from "../requests.js";
import { encodeQuery } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";

/** Returns one page of names as `{ items, next? }`. */
export async function listGroups({ prefix, stream, cursor, limit, order, signal }) {
  return (await sendForJson(`/pico/_groups${encodeQuery({ prefix, stream, cursor, limit, order })}`, { signal })).value;
}

/** Returns `{ state, generation, members, units }`, or null if the group does not exist. `stream` selects the units of one name. */
export async function describeGroup(name, signal, stream = null) {
  const { value, status } = await sendForJson(groupPath(name) + encodeQuery({ stream, times: true }), { signal, accepted: [404] });
  return status === 404 ? null : value;
}

export async function readOffsets(name) {
  return (await sendForJson(`${groupPath(name)}/offsets`)).value.offsets;
}

/** `offsets` has a `{ position }` for each unit. */
export async function commitOffsets(name, offsets) {
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify({ offsets }) };
  await sendForText(`${groupPath(name)}/offsets`, { ...request, timeoutMs: WRITE_TIMEOUT_MS });
}

export async function deleteGroup(name) {
  await sendForText(groupPath(name), { method: "DELETE", timeoutMs: WRITE_TIMEOUT_MS });
}

function groupPath(name) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (name === "." || name === "..") throw new Error(`a browser cannot request a group named ${name}`);
  return `/pico/_groups/${encodeURIComponent(name)}`;
}
