// Signs in to a shared console through a real Keycloak, which KEYCLOAK_HOME
// names.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { loaded, shows } from "./browser.js";
import { CLIENT, PHONE, freePort, join, sharedConsole } from "./service.js";
import { World, agent } from "./world.js";

const PASSWORD = "a password of the tests";

function realm(consolePort) {
  const groups = {
    "claim.name": "groups",
    "full.path": "false",
    "id.token.claim": "true",
  };
  const client = {
    clientId: CLIENT.id,
    secret: CLIENT.secret,
    redirectUris: [`https://127.0.0.1:${consolePort}/callback`],
    attributes: { "pkce.code.challenge.method": "S256" },
    protocolMappers: [
      {
        name: "groups",
        protocol: "openid-connect",
        protocolMapper: "oidc-group-membership-mapper",
        config: groups,
      },
    ],
  };
  const user = {
    username: "lea",
    firstName: "Test",
    lastName: "Lead",
    email: "lea@acme.example",
    enabled: true,
    groups: ["/leads"],
  };
  return {
    realm: "acme",
    enabled: true,
    groups: [{ name: "leads" }],
    clients: [client],
    users: [{ ...user, credentials: [{ type: "password", value: PASSWORD }] }],
  };
}

test("a member of a Keycloak group signs in, and reads that group's tenant alone", async (context) => {
  const [world, port, keycloakPort] = [
    new World(),
    await freePort(),
    await freePort(),
  ];
  const [home, children] = [`${world.top}/keycloak`, []];
  context.after(async () => {
    await Promise.all(
      children.filter((it) => it.kill()).map((it) => once(it, "exit")),
    );
    await world.stop();
  });
  cpSync(process.env.KEYCLOAK_HOME, home, { recursive: true });
  mkdirSync(`${home}/data/import`, { recursive: true });
  writeFileSync(
    `${home}/data/import/acme-realm.json`,
    JSON.stringify(realm(port)),
  );
  const options = [
    "start-dev",
    "--import-realm",
    "--http-host=127.0.0.1",
    `--http-port=${keycloakPort}`,
  ];
  const keycloak = spawn(`${home}/bin/kc.sh`, options, {
    stdio: ["ignore", "pipe", "inherit"],
  });
  children.push(keycloak);
  for await (const line of createInterface(keycloak.stdout))
    if (line.includes("Listening on")) break;
  keycloak.stdout.resume();

  await world.start(1);
  await Promise.all([join(world), world.collector("globex")]);
  await world.append(agent("run-1").does("get_booking"));
  const shared = await sharedConsole(world, {
    port,
    issuer: `http://127.0.0.1:${keycloakPort}/realms/acme`,
  });
  children.push(shared.child);

  const page = await shared.visitor(PHONE);
  await page.goto("/session?tenant=acme&id=run-1", { waitUntil: "commit" });
  await page.locator("#username").fill("lea");
  await page.locator("#password").fill(PASSWORD);
  await page.locator("#kc-login").click();
  await loaded(page);
  await shows(page, "get_booking");
  await shows(page, "Test Lead");
  assert.equal(
    (await page.request.get("/sessions?tenant=globex")).status(),
    403,
  );
});
