// Pages show what a containment, a rule or an agent really did.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { inspect, panel, shows } from "./browser.js";
import { PASSPHRASE, REGISTRARS, World, agent } from "./world.js";

const RITA = "--tenant acme --signer rita=keys/rita.key.pem";

const world = new World();
let page;

before(async () => {
  await world.start(1);
  await world.govern();
  page = await (await world.console("rita")).open();
});
after(() => world.stop());

const proofline = (command) => world.sh(`proofline ${command}`);

test("each containment of an incident has its effect, and its session is stopped", async () => {
  const sessions = ["m1", "m2", "m3", "m4"];
  await world.append(
    sessions.map((it) => agent(it).does("get_booking")).flat(),
  );
  await proofline(`incident open many --title Many --severity low ${RITA}`);
  for (const session of sessions)
    await proofline(
      `contain suspend ${session} --incident many --reason drill ${RITA}`,
    );
  await world.append(agent("m1").does("wipe"));

  await page.show("/incident?id=many");
  await shows(panel(page, "Since containment 1"), "1 denied call ran anyway");
  await shows(panel(page, "Since containment 4"), "No denied call");
  await inspect(page, "four-containments");

  await page.show("/incident?containment=4");
  await shows(page.locator("[data-key=state]"), "Stopped");
  assert.equal(await page.getByText("Unknown.").count(), 0);
});

test("a wrong passphrase keeps the chosen cause", async () => {
  for (const stage of ["contained", "preserved", "scoped"])
    await proofline(`incident advance many ${stage} ${RITA}`);
  await page.show("/decide?do=advance&id=many&stage=classified");
  await page.getByLabel("Unsafe tool use").check();
  await page.getByLabel("recorded in the log").fill("unchecked");
  await page.getByLabel("Passphrase").fill(`not ${PASSPHRASE}`);
  await page.getByRole("button", { name: /^Sign/ }).click();

  await page.getByRole("alert").first().waitFor();
  assert.ok(await page.getByLabel("Unsafe tool use").isChecked());
});

test("a preview names the calls that may still run", async () => {
  const open = await world.append([agent("paying").asks("pay")]);
  await page.show("/session?id=paying");
  await page
    .getByRole("link", { name: /^Contain/ })
    .first()
    .click();
  await shows(page, "Still open: 1 call");
  await shows(page.getByRole("main"), open);
  await inspect(page, "preview-open-call");
});

test("an approver is told that outlets get the answer", async () => {
  const entry = await world.transfer("asking", { isKept: false });
  await page.show(`/approvals?entry=${entry}`);
  await shows(page, "Outlets that follow approvals receive it");
  assert.equal(await page.getByText("No outlet is notified").count(), 0);
});

test("an agent's page has its results' resources, and what it only tried", async () => {
  const searcher = agent("searching", { name: "searcher" });
  const [intent, outcome] = searcher.does("get_customer", "crm://search");
  outcome.action_outcome.accesses = [
    { resource: { uri: "files://found/70", system: "files" } },
  ];
  await world.append([intent, outcome, searcher.asks("read_other_booking")]);

  await page.show("/agent?id=searcher");
  const row = (name) => panel(page, "Access review").getByRole("row", { name });
  await row("files://found/70").waitFor();
  await shows(row("read_other_booking"), "only tried");
  await shows(page, "foreign-read");
  await inspect(page, "agent-review");
});

test("a shallow lineage says that more lies beyond", async () => {
  await page.show("/lineage?resource=crm://search&depth=1");
  await page.getByRole("link", { name: "Follow every link" }).click();
  await shows(page.locator(".calls"), "read_other_booking");
});

test("open pages show a new set of rules, its expired exception and its warning", async () => {
  await page.show("/rules");
  const old = page.locator('tr[data-key="refunds"]');
  await old.waitFor();

  writeFileSync(
    `${world.root}/other.cedar`,
    `@id("watching") @containment("deny") @severity("low") @mode("observe")
    forbid(principal, action in Action::"intent", resource) when { context.tool == "x" };
    @id("exception/over") @risk("force-push") @tenant("acme") @expires("2026-01-02")
    permit(principal, action, resource);`,
  );
  await proofline(
    `rules activate other.cedar --yes --reason trial ${REGISTRARS}`,
  );
  await old.waitFor({ state: "detached" });
  await shows(page.locator('tr[data-key="exception/over"]'), "expired");
  await inspect(page, "expired-exception");

  const admin = await (await world.console("admin")).open();
  await admin.show("/cluster?tenant=acme");
  await shows(admin.locator("[data-key=health]"), /observ/);
  await inspect(admin, "cluster-warning");

  await page.show("/cluster");
  assert.equal(await page.getByText("LACKS_ROLE").count(), 0);
});
