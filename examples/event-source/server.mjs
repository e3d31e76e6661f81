import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { publish } from "./publish.mjs";

async function* mockModel() {
  for (const word of "Reload this page or restart the node, and each word still shows once.".split(" ")) yield setTimeout(700, `${word} `);
}

createServer((request, response) => {
  if (request.method === "POST" && request.url === "/ask") {
    const id = crypto.randomUUID();
    publish(`http://127.0.0.1:4437/answers/${id}`, mockModel()).catch(console.error);
    response.writeHead(303, { Location: `/?id=${id}` }).end();
  } else {
    response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" }).end(readFileSync("index.html"));
  }
}).listen(3000, "127.0.0.1", () => console.log("open http://127.0.0.1:3000"));
