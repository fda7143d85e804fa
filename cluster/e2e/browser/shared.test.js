// The shared console: sign-in, what each person sees, and what the log records
// of them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:https";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { request } from "playwright-core";
import { PATIENCE_MS, download, inspect, shows } from "./browser.js";
import {
  CONSOLE_ID,
  PHONE,
  configure,
  freePort,
  identityProvider,
  join,
  sharedConsole,
} from "./service.js";
import { World, agent } from "./world.js";

const world = new World();
let provider, shared, ports, entries;
/** A person's group is the first word of their name. */
const groupsOf = (subject) =>
  subject === "loner" ? undefined : ["staff", subject.split("-")[0]];
const status = async (page, address) =>
  (await page.request.get(address, { maxRedirects: 0 })).status();

before(async () => {
  await world.start(1);
  ports = [await freePort(), await freePort()];
  [provider] = await Promise.all([
    identityProvider(ports, groupsOf),
    join(world),
    world.govern(),
    world.collector("globex"),
  ]);
  entries = {
    acme: await world.append(agent("acme-run").does("get_booking")),
    globex: await world.append(
      agent("globex-run", { name: "globex-agent" }).does("get_booking"),
      "globex",
    ),
    transfer: await world.transfer("acme-pay", { isKept: true }),
  };
  shared = await sharedConsole(world, {
    port: ports[0],
    issuer: provider.issuer,
  });
});

after(async () => {
  shared?.child.kill();
  provider?.stop();
  await world.stop();
});

test("a link leads through the sign-in to its page, and the log records the person", async () => {
  const page = await shared.open(
    "leads-ann",
    "/session?tenant=acme&id=acme-run",
    PHONE,
  );
  await shows(page, "get_booking");
  const [cookie] = await page.context().cookies(shared.origin);
  assert.deepEqual(
    [cookie.name, cookie.secure, cookie.httpOnly],
    ["__Host-proofline-session", true, true],
  );
  await inspect(page, "shared-session");
  await shows(page, "Person leads-ann");

  const [reader, until] = [
    `${CONSOLE_ID} for ${provider.issuer} leads-ann`,
    Date.now() + PATIENCE_MS,
  ];
  const log = async () => JSON.stringify(await world.entries());
  while (!(await log()).includes(reader))
    assert.ok((await sleep(200, Date.now())) < until);
  assert.doesNotMatch(await log(), /Person leads/);

  await page.getByRole("button", { name: "Sign out" }).click();
  await shows(page, "Signed out");
  await inspect(page, "signed-out");

  // The identity provider still knows the person, and would ask nothing.
  const earlier = await page.goBack();
  assert.equal(earlier.status(), 401);
  assert.equal(await earlier.headerValue("refresh"), null);
  await shows(page, "Continue at your identity provider");

  await page.context().addCookies([cookie]);
  assert.equal(await status(page, "/sessions"), 401);
});

test("nobody sees another's tenant, view or download", async () => {
  const [ann, gus] = await Promise.all([
    shared.open("leads-ann"),
    shared.open("globex-gus"),
  ]);
  for (const path of [
    "/",
    "/sessions",
    "/search",
    "/approvals",
    "/incidents",
    "/cluster",
    "/command",
  ]) {
    assert.equal(await status(gus, `${path}?tenant=acme&q=run`), 403, path);
  }
  await gus.show("/session?tenant=acme&id=acme-run");
  await shows(gus, "None of your groups may read that tenant");
  for (const address of [
    `/entry?tenant=globex&index=${entries.acme}`,
    "/search?tenant=globex&q=run",
    "/sessions?tenant=*",
    "/agent?tenant=globex",
  ]) {
    await gus.show(address);
    assert.doesNotMatch(
      await gus.locator("body").innerText(),
      /acme|support/,
      address,
    );
  }

  await ann.show(`/entry?tenant=acme&index=${entries.acme}`);
  const updates = await ann.locator("body").getAttribute("data-updates");
  assert.equal(await status(gus, updates), 410);
  assert.equal(
    await status(gus, updates.replace("tenant=acme", "tenant=globex")),
    410,
  );

  const post = (page, path, options) =>
    page.request.post(path, {
      headers: { origin: shared.origin },
      maxRedirects: 0,
      ...options,
    });
  const proof = (page) =>
    post(page, "/export", {
      form: { query: `index=${entries.acme}`, tenant: "acme", back: "/" },
    });
  assert.deepEqual(
    [(await proof(ann)).status(), (await proof(gus)).status()],
    [200, 303],
  );
  const kept = await post(ann, "/file?back=/command", {
    multipart: {
      file: {
        name: "a",
        mimeType: "text/plain",
        buffer: Buffer.from("of Ann"),
      },
    },
  });
  const file = kept.headers().location.replace("/command", "/file");
  assert.deepEqual(
    [await status(ann, file), await status(gus, file)],
    [200, 410],
  );
  assert.equal(
    (
      await post(ann, "/sign-out", {
        headers: { origin: "https://other.test" },
      })
    ).status(),
    403,
  );
});

test("groups decide who reads content, and commands are searched on a click", async () => {
  const address = `/approvals?tenant=acme&entry=${entries.transfer}`;
  const [ann, vic] = await Promise.all([
    shared.open("leads-ann", address),
    shared.open("viewers-vic", address),
  ]);
  await shows(ann, "DE89 3704 0044");
  assert.doesNotMatch(await vic.content(), /3704 0044/);

  await Promise.all(
    [ann, vic].map((page) => page.show("/search?tenant=acme&q=3704+00")),
  );
  await shows(vic, "You may not read this tenant's content");
  await ann.getByRole("button", { name: "Search the last 7 days" }).click();
  await shows(ann, "DE89 3704 0044");
  await inspect(ann, "search-commands");

  await vic.show("/lineage?tenant=acme&session=acme-run");
  const evidence = await download(vic, () =>
    vic
      .getByRole("button", { name: /Export/ })
      .first()
      .click(),
  );
  assert.match(
    await world.sh(`proofline evidence verify ${evidence}`),
    /VERIFIED/,
  );
});

test("a sign-in fails without a group, and in another browser than it began in", async () => {
  for (const [name, says] of [
    ["guests-gil", "None of your groups may read a tenant"],
    ["loner", 'no claim "groups"'],
  ]) {
    const page = await (await shared.visitor()).signIn(name);
    await shows(page, says);
    assert.equal(await status(page, "/"), 401);
  }
  const [mallory, victim] = await Promise.all([
    shared.visitor(),
    shared.visitor(),
  ]);
  const [callback] = await Promise.all([
    mallory.waitForRequest(/\/callback/),
    mallory.signIn("leads-mal"),
  ]);
  await victim.goto(callback.url());
  await shows(victim, "began in another browser");
  await inspect(victim, "sign-in-failed");
});

test("an expired sign-in gets no page, no update and no form", async (context) => {
  const brief = await sharedConsole(
    world,
    { port: ports[1], issuer: provider.issuer, sessionSeconds: 3 },
    "--index-dir",
    `${world.top}/brief`,
  );
  context.after(() => brief.child.kill());
  const page = await brief.visitor();
  const [answer] = await Promise.all([
    page.waitForResponse(/\/callback/),
    page.signIn("leads-ann", "/sessions"),
  ]);
  const [cookie] = /__Host-proofline-session=\w+/.exec(
    await answer.headerValue("set-cookie"),
  );
  await page.locator("html.offline").waitFor({ state: "attached" });
  // The browser has dropped the cookie, so the test sends it.
  const options = {
    headers: { cookie, origin: brief.origin },
    maxRedirects: 0,
  };
  const answers = await Promise.all([
    page.request.get("/sessions", options),
    page.request.post("/export", options),
  ]);
  assert.deepEqual(
    answers.map((it) => it.status()),
    [401, 401],
  );
});

test("the service does not start with a certificate that has the role OPERATOR", async () => {
  const line = configure(world, {
    port: await freePort(),
    issuer: provider.issuer,
    profile: "admin",
  }).join(" ");
  await assert.rejects(world.sh(`proofline ${line}`), /may have only CONSOLE/);
});

/**
 * Signs in without a browser, and watches a page. Returns a function that gives
 * the first update with a text.
 */
async function watch(name, address) {
  const client = await request.newContext({
    baseURL: shared.origin,
    ignoreHTTPSErrors: true,
    timeout: PATIENCE_MS,
  });
  const form = await client.get(
    `/sign-in?${new URLSearchParams({ next: address })}`,
  );
  const page = await (
    await client.post(form.url(), { form: { username: name } })
  ).text();
  const { value } = (await client.storageState()).cookies.find(
    (it) => it.name === "__Host-proofline-session",
  );
  await client.dispose();
  const updates =
    shared.origin +
    /data-updates="([^"]+)/.exec(page)[1].replaceAll("&amp;", "&");
  const options = {
    ca: world.read("tls/clients-root.pem"),
    headers: { cookie: `__Host-proofline-session=${value}` },
    signal: AbortSignal.timeout(PATIENCE_MS),
  };
  const [stream] = await once(get(updates, options), "response");
  const lines = createInterface(stream)[Symbol.asyncIterator]();
  const until = async (text) => {
    const { value: line, done } = await lines.next();
    assert.ok(!done, `${name} never saw ${text}`);
    return line.includes(text) ? line : until(text);
  };
  return { until, stop: () => stream.destroy() };
}

test("twenty people watch their own tenants at once", async (context) => {
  const tenants = Array.from({ length: 20 }, (_, at) =>
    at % 2 ? "globex" : "acme",
  );
  const people = await Promise.all(
    tenants.map((tenant, at) =>
      watch(
        `${tenant === "acme" ? "viewers" : tenant}-${at}`,
        `/session?id=${tenant}-run`,
      ),
    ),
  );
  context.after(() => people.forEach((it) => it.stop()));
  await Promise.all(people.map((it) => it.until(">Live<")));
  await world.append(agent("acme-run").does("late_acme_call"));
  await world.append(
    agent("globex-run", { name: "globex-agent" }).does("late_globex_call"),
    "globex",
  );
  for (const [at, person] of people.entries()) {
    // The events of both tenants name this issuer.
    const shown = (await person.until(`late_${tenants[at]}_call`)).replaceAll(
      "idp.acme.example",
      "",
    );
    assert.deepEqual(
      ["acme", "globex"].filter((it) => shown.includes(it)),
      [tenants[at]],
    );
    assert.doesNotMatch(shown, /Could not load|Access denied|Not verified/);
  }
});
