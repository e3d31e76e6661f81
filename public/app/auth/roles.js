/** How the dashboard names and explains the roles. The node knows what each allows. */
export const ROLES = {
  viewer: { label: "Viewer", hint: "Looks at every page but the tokens, and changes nothing." },
  operator: {
    label: "Operator",
    hint: "Also acts on jobs, changes settings, purges and trims. Deletes no stream or queue, erases no keys, and manages no tokens.",
  },
  admin: { label: "Admin", hint: "Does everything. If it covers only some streams, it manages neither tokens nor nodes." },
};

/** Takes the `role` of a response, and returns null if it has none. */
export function roleLabelOf(role) {
  return ROLES[role]?.label ?? null;
}
