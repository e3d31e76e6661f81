/**
 * The node's errors end with a remedy for a program or a shell. This puts what a user can do in the dashboard in its place, as the clients
 * and the command line do with their own.
 */
const REMEDIES = [
  [/add \?existing=keep to accept it as it is, or change it with PATCH \S+$/, "choose another name, or change its settings on its page"],
  [/leave that setting out, or allow a change \(.*\)$/, "choose another name, or change its settings on its page"],
  [/change its webhook's URL with pico subscription set, or PATCH \S+$/, "use another id, or change the webhook's URL on its page"],
  [/run pico topic set \S+ --no-protected, or set protected to false in its configuration$/, "edit the settings on its page"],
  [/run pico queue set \S+ --no-protected, or set protected to false in its settings$/, "edit the settings on its page"],
  [/wait for it with pico erase \S+$/, "its page shows the erasure's progress"],
  [/use PATCH \/_streams.* to change that$/, "change that in the settings on its page"],
  [/set "files" in PATCH \/_streams.*$/, "turn files on in the settings on its page"],
  [/add one with another name, or rewrite a table's rows with --backfill$/, "or add one with another name"],
  [/pass a value \(or --body\) to correct the message/, "edit its body to correct the message"],
  [/confirm with force \(or --force\)/g, "reopen this dialog, and confirm that there"],
];

export function withDashboardRemedy(message) {
  return REMEDIES.reduce((text, [pattern, remedy]) => text.replace(pattern, remedy), message);
}
