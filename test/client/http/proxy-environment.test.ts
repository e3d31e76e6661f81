/** The Python client's tests read the same cases. Each adds its variables to an environment with a proxy for both schemes. */
import { expect, test } from "bun:test";
import net from "node:net";
import { type NetModule, proxyFor } from "../../../src/client/http/proxy-environment.ts";
import table from "./proxy-cases.json";

test.each(table.cases)("the environment chooses the route in %j", ({ url, environment, route }) => {
  const variables = { HTTP_PROXY: table.proxy, HTTPS_PROXY: table.proxy, ...environment };
  expect(proxyFor(url, variables, net as NetModule)).toBe(route === "proxy" ? table.proxy : null);
});
