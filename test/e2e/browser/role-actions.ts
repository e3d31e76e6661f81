/** The data of one team, the dashboard's pages of it, and every action on those pages. */
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import type { Role } from "../../../src/domain/auth/roles.ts";
import { appendPayload, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";

const HOUR_MS = 3_600_000;

export interface Visit {
  readonly hash: string;
  /** Text that the page shows once it has loaded. */
  readonly shows: string;
  /** They are taken in this order, so that none removes what a later one needs. */
  readonly actions?: readonly Action[];
}

export interface Action {
  readonly button: string;
  /** The first role that may take it. */
  readonly needs: Role;
  /** The values of its dialog's fields, by label. */
  readonly fields?: Readonly<Record<string, string>>;
  /** Whether the button sends its request without a dialog. */
  readonly isImmediate?: boolean;
  /** Whether its dialog leads to a second one. */
  readonly asksAgain?: boolean;
}

const operate = (button: string, fields = {}): Action => ({ button, needs: "operator", fields });
const operateAtOnce = (button: string, fields = {}): Action => ({ ...operate(button, fields), isImmediate: true });
const administer = (button: string): Action => ({ button, needs: "admin" });

/** Creates streams, queues, a group and a subscription under `root`, such as `/acme`, and returns their pages. */
export async function createTeam(picoUrl: string, root: string): Promise<Visit[]> {
  const send = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, picoUrl + path, { method, body, headers });
  const encoded = (name: string) => encodeURIComponent(`${root}/${name}`);
  await send("PUT", `${root}/orders`, "first");
  await appendPayload({ pico: picoUrl }, ROOT, `${root}/orders`, "a payload");
  await send("PUT", `${root}/events`, "", { "pico-segments": "1..4" });
  await send("PUT", `${root}/clicks`, "", { "pico-partitions": "2" });
  await send("PUT", `${root}/wakes`, "", { "content-type": "application/json" });
  await send("PUT", `/_groups/${encoded("billing")}/offsets`, { offsets: { [`${root}/orders`]: { position: 1 } } });
  await send("PUT", `/_sys/subscriptions/indexer?root=${root}`, { type: "pull-wake", wake_stream: "wakes", streams: ["orders"] });

  const queue = new PicoClient({ url: picoUrl, token: ROOT }).queue(`${root}/mail`);
  await queue.create({ source: `${root}/mail`, attemptsMax: 1, fair: true });
  const [rerun, redriven] = [await queue.send("fail", { output: true }), await queue.send("fail")];
  await queue.send("fail");
  const waiting = await queue.send("wait");
  const stop = new AbortController();
  const working = queue.work(
    async (job) => {
      if ((await job.step("read", () => job.json())) === "wait") return job.waitFor("approval", HOUR_MS);
      throw new PermanentError("no such address");
    },
    { signal: stop.signal, concurrency: 4, onError() {} },
  );
  await eventually("three jobs are dead, and one waits", async () => {
    const { dead, delayed } = await queue.describe();
    return dead === 3 && delayed === 1;
  });
  stop.abort();
  await working;
  await send("PUT", `/_sys/queues/${encoded("vault")}`, { source: `${root}/vault`, protected: true });
  const delayed = await queue.send("later", { delayMs: HOUR_MS });
  await send("POST", `/_sys/queues/${encoded("mail")}/pause-key`, { key: "slow", forMs: HOUR_MS });
  await queue.send("now", { key: "tenant" });
  await send("PUT", `/_sys/queues/${encoded("mail")}/schedules/daily`, { everyMs: 24 * HOUR_MS });

  const streamPage = (name: string) => `#/streams${root}/${name}`;
  const queuePage = (query: string) => `#/queues/${encoded("mail")}?${query}`;
  const subscription = { Id: "mailer", Pattern: "nothing", "Webhook URL": `${picoUrl}/unused` };
  return [
    { hash: "#/", shows: "this node" },
    { hash: "#/streams", shows: `${root.slice(1)}/`, actions: [operate("Create stream", { Name: `${root}/new` })] },
    { hash: `${streamPage("orders")}?view=live`, shows: "first" },
    { hash: `${streamPage("orders")}?text=fir`, shows: "first" },
    { hash: `${streamPage("orders")}?view=consumers`, shows: `${root}/billing` },
    { hash: `${streamPage("orders")}?view=details`, shows: "Data objects" },
    { hash: `${streamPage("orders")}?view=append`, shows: "Headers", actions: [operateAtOnce("Append", { Body: "second" })] },
    { hash: streamPage("events"), shows: "Split", actions: [operate("Split segment 0")] },
    { hash: `${streamPage("clicks")}?view=details`, shows: "Partitions", actions: [operate("Add partitions"), administer("Delete")] },
    { hash: "#/groups", shows: `${root}/billing` },
    { hash: `#/groups/${encoded("billing")}`, shows: `${root}/orders`, actions: [operate("Reset"), operate("Delete")] },
    { hash: "#/subscriptions", shows: `under ${root}`, actions: [operate("Create subscription", subscription)] },
    { hash: `#/subscriptions/indexer?root=${root}`, shows: "Linked streams", actions: [administer("Delete")] },
    {
      hash: "#/queues",
      shows: `${root}/mail`,
      actions: [operate("Create queue", { Name: `${root}/texts`, "Source (optional)": `${root}/texts` })],
    },
    { hash: queuePage(`job=${waiting}`), shows: "approval", actions: [operate("Send signal", { Value: "true" })] },
    { hash: queuePage(`job=${delayed}`), shows: "later", actions: [operateAtOnce("Run now"), operate("Cancel")] },
    { hash: queuePage(`job=${rerun}`), shows: "no such address", actions: [operate("Rerun from here: read")] },
    { hash: queuePage(`job=${redriven}`), shows: "no such address", actions: [operateAtOnce("Redrive")] },
    { hash: queuePage("tab=dead"), shows: "no such address", actions: [operate("Discard all")] },
    { hash: queuePage("tab=finished"), shows: "remembers only", actions: [operate("Record all finished jobs")] },
    { hash: queuePage("view=keys"), shows: "tenant", actions: [operate("Pause tenant"), operateAtOnce("Resume slow")] },
    { hash: queuePage("view=charts"), shows: "Depth", actions: [operate("Send job", { Body: "{}" }), operateAtOnce("Pause")] },
    { hash: queuePage("view=schedules"), shows: "daily", actions: [operate("Run now")] },
    { hash: queuePage("view=schedules"), shows: "daily", actions: [operate("Edit"), operate("Delete")] },
    {
      hash: queuePage("view=settings"),
      shows: "Workers get jobs",
      actions: [
        operate("Change limits", { "Jobs at a time": "5" }),
        operate("Change how long", { "Time in hours": "2" }),
        operateAtOnce("Show errors"),
        operate("Purge"),
        administer("Delete queue"),
      ],
    },
    { hash: `#/queues/${encoded("vault")}`, shows: "protected", actions: [administer("Unprotect")] },
    {
      hash: streamPage("orders"),
      shows: "first",
      actions: [
        { ...operate("Settings", { Retention: "30" }), asksAgain: true },
        operate("Trim", { "First offset to keep": "0" }),
        administer("Close"),
        administer("Delete"),
      ],
    },
  ];
}
