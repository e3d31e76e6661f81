/** The TypeScript side of `run.ts`. Its arguments are the client's checkout, the node's URL and the prefix of the streams. */
import { importClient } from "../../lib/checkouts.ts";

const [checkout = "", url = "", prefix = ""] = process.argv.slice(2);
const client = new (await importClient(checkout))({ url });
const here = client.stream(`/${prefix}/append`);
const elsewhere = client.stream(`/${prefix}/append-elsewhere`);
const short = client.stream(`/${prefix}/read`);
const queue = client.queue<string>(`${prefix}-jobs`);
let handling = Promise.withResolvers<void>();
let isWorking = false;

async function runJob(): Promise<void> {
  // An earlier start would add its polls to the other calls.
  if (!isWorking) void queue.work(() => handling.resolve());
  isWorking = true;
  handling = Promise.withResolvers();
  await Promise.all([queue.send("a job"), handling.promise]);
}

const CALLS: Readonly<Record<string, () => Promise<unknown>>> = {
  append: () => here.append("a record"),
  "append-elsewhere": () => elsewhere.append("a record"),
  read: () => short.read(),
  job: runJob,
};

for await (const line of console) {
  const [name = "", count] = line.split(" ");
  const call = CALLS[name];
  if (call === undefined) throw new Error(`there is no call "${name}"`);
  const before = process.cpuUsage();
  for (let made = 0; made < Number(count); made++) await call();
  const { user, system } = process.cpuUsage(before);
  console.log((user + system) / 1e6);
}
