// Forms, links and names lead to what the person meant.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { panel, shows } from "./browser.js";
import { REGISTRARS, World, agent } from "./world.js";

const RITA = "--tenant acme --signer rita=keys/rita.key.pem";

const world = new World();
let page;

before(async () => {
  await world.start(1);
  await world.govern();
  writeFileSync(
    `${world.root}/people.csv`,
    "id,name,email\n00u7,Dana Reyes,dana@acme.example\n",
  );
  page = await (await world.console("rita", "--people", "people.csv")).open();
  await world.append([agent("se-1", { person: "00u7" }).does("get_booking")]);
});
after(() => world.stop());

const click = (name, role = "button") =>
  page.getByRole(role, { name, exact: true }).click();

test("a name is trimmed or resolved, and an unknown one is no proven zero", async () => {
  for (const filter of ["agent=support+", "person=dana@acme.example"]) {
    await page.show(`/calls?${filter}&verify=1`);
    assert.equal(await page.locator(".count").innerText(), "1 call", filter);
  }

  await page.show("/calls?agent=suppor&verify=1");
  await shows(page, 'Similar: "support"');
  assert.equal(await page.getByText("complete by proof").count(), 0);
  await page.show("/calls?person=Reyes");
  await shows(page, 'Similar: "Dana Reyes"');
});

test("search finds a registered name, and a short beginning in any case", async () => {
  await world.sh(`proofline agent register billing-01 --tenant acme --name 'Penny the Helper' \
    --business-owner a --technical-owner b --revocation-path c:d ${REGISTRARS}`);
  await page.show("/search?q=penny");
  await page.getByRole("link", { name: "billing-01" }).first().click();
  await shows(panel(page, "Registration"), "Penny the Helper");

  await page.show("/search?q=SE");
  await shows(panel(page, "Ids and names"), "se-1");
});

test("a shared link and a filter keep their period", async () => {
  await page.show("/calls?from=24h");
  const link = page.getByRole("link", { name: "Link to this view" });
  assert.match(await link.getAttribute("href"), /from=20\d\d-/);

  await page.show("/calls?from=2026-03-02T10:00:30Z");
  await click("Filter");
  await page.waitForURL(/tenant=acme&/);
  assert.match(decodeURIComponent(page.url()), /from=2026-03-02T10:00:30/);
});

test("a form that fails keeps its input, and a large file gets the limit", async () => {
  await page.show("/audit");
  await page.getByLabel("Period").fill("2026-01");
  await page.getByLabel("Seed").fill("tulip");
  await page.getByRole("checkbox").last().check();
  await click("Download audit pack");
  await shows(page, "a seed needs a sample size");
  assert.equal(await page.getByLabel("Period").inputValue(), "2026-01");
  assert.equal(await page.getByLabel("Seed").inputValue(), "tulip");
  assert.ok(await page.getByRole("checkbox").last().isChecked());

  await page.show("/rules");
  await page.locator("input[type=file]").setInputFiles({
    name: "large.cedar",
    mimeType: "text/plain",
    buffer: Buffer.alloc(8 << 20),
  });
  await click("Show result");
  await shows(page, "at most 1 MiB");
});

test("each critical finding has its row above any number of approvals", async () => {
  const sessions = ["run-60", "run-70"];
  await world.append(
    sessions.map((it) => agent(it).asks("read_other_booking")),
  );
  await world.append(
    Array.from({ length: 120 }, (_, number) => {
      const held = agent("loop").asks("transfer", `bank://${number}`);
      held.action_intent.action_digest = "00".repeat(32);
      return held;
    }),
  );

  await page.show("/");
  for (const session of sessions)
    await shows(panel(page, "Needs attention"), `in session ${session}`);
  await shows(panel(page, "Needs attention"), "Next");
});

test("an incident's period may begin after its release", async () => {
  await world.sh(
    `proofline contain release 1 --reason harmless ${RITA} --signer sam=keys/sam.key.pem`,
  );
  await page.show(`/incident?containment=1&from=${new Date().toISOString()}`);
  await shows(panel(page, "Blast radius"), "until now");
});

test("large text leaves the page as wide as the window", async () => {
  await page.show("/");
  await page.evaluate(() => (document.documentElement.style.fontSize = "200%"));
  assert.ok((await page.getByRole("searchbox").boundingBox()).width > 150);
  assert.ok(
    await page.evaluate(
      () => document.documentElement.scrollWidth <= innerWidth,
    ),
  );
});
