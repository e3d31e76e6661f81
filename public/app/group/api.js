/** The dashboard's calls that concern consumer groups. The admin listener forwards them to the group's coordinator. */
import { sendForJson } from "../requests.js";
import { encodeQuery } from "../routes.js";

/** Returns one page of names as `{ items, next? }`. */
export async function listGroups({ prefix, cursor, limit, signal }) {
  return (await sendForJson(`/pico/_groups${encodeQuery({ prefix, cursor, limit })}`, { signal })).value;
}

/** Returns `{ state, generation, members, units }`, or null if the group does not exist. */
export async function describeGroup(name, signal) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (name === "." || name === "..") throw new Error(`a browser cannot request a group named ${name}`);
  const { value, status } = await sendForJson(`/pico/_groups/${encodeURIComponent(name)}`, { signal, accepted: [404] });
  return status === 404 ? null : value;
}
