// Prompts, commands and results: shown on a recorded click, and never
// otherwise.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { inspect, loaded, shows } from "./browser.js";
import { World, agent } from "./world.js";

const PROMPT = "Export the customers\n<img src=x onerror=alert(1)>\u202e!";
const COMMAND = 'psql -c "select * from customers" \\\n  > /tmp/customers.csv';
const world = new World();
const run = agent("run-42");
let page, call, request;

/** Appends an event with its content, and returns its index. */
async function record(event, name, content) {
  writeFileSync(`${world.root}/content`, content);
  event.payloads = [
    JSON.parse(
      await world.sh(
        `rm -f kept; proofline payload commit content --name ${name} --keep kept`,
      ),
    ),
  ];
  if (event.action_intent)
    event.action_intent.action_digest = event.payloads[0].digest;
  const index = await world.append([event]);
  await world.sh(
    `proofline payload put kept --index ${index} --collector acme-gateway`,
  );
  return index;
}

const reads = async () =>
  (await world.entries()).filter(
    (it) => it.access_recorded?.kind === "payload_batch_read",
  ).length;
const main = () => page.locator("main").innerText();

async function click(name) {
  await Promise.all([
    page.waitForEvent("load"),
    page.getByRole("button", { name }).click(),
  ]);
  await loaded(page);
}

before(async () => {
  await world.start(1);
  await world.govern();
  const [intent, outcome] = run.does("Bash");
  outcome.action_outcome.records = 48112;
  await record(run.event({ intent_declared: {} }), "prompt", PROMPT);
  call = await record(
    intent,
    "gen_ai.tool.call.arguments",
    JSON.stringify({ command: COMMAND }),
  );
  await record(
    outcome,
    "gen_ai.tool.call.result",
    "id,name\n1,Ada[cut from 900000 bytes]",
  );
  request = await record(
    run.asks("transfer"),
    "gen_ai.tool.call.arguments",
    '{"pin":"[REDACTED:password]","to":"DE8[cut from 2000000 bytes]',
  );
  page = await (await world.console("rita")).open();
});
after(() => world.stop());

test("a session's content is read once for each click, and stays text", async () => {
  await page.show("/session?id=run-42");
  assert.match(await main(), /succeeded 48,112 records \(entry \d+\)/);
  assert.equal(await reads(), 0);
  await click("Show prompts, commands and results");
  assert.deepEqual(
    (await page.locator(".content pre").allInnerTexts()).slice(0, 3),
    [PROMPT.replace("\u202e", "\\u202e"), COMMAND, "id,name\n1,Ada"],
  );
  assert.match(await main(), /incomplete: cut from 900,000 bytes/);
  await inspect(page, "content-session");
  await record(
    run.asks("later"),
    "gen_ai.tool.call.arguments",
    '{"unread":true}',
  );
  await shows(page, "later crm:");
  await page.reload();
  await loaded(page);
  assert.doesNotMatch(await main(), /unread/);
  assert.equal(await reads(), 1);
});

test("an entry shows its chain, and an incident its records", async () => {
  await page.show(`/entry?index=${call}`);
  await click("Show prompt, arguments and result");
  assert.match(await main(), /Export the customers.*psql -c.*1,Ada/s);
  await inspect(page, "content-entry");
  await page.show("/incident?session=run-42");
  assert.match(await main(), /Blast radius.*48,112 records\s+1 resource/s);
  await inspect(page, "content-incident");
});

test("an approver sees that the arguments are incomplete, and the prompt on a click", async () => {
  await page.show(`/approvals?entry=${request}`);
  assert.match(
    await main(),
    /1 secret redacted.*an approval covers all 2,000,000 bytes/s,
  );
  assert.doesNotMatch(await main(), /Export the customers/);
  await click("Show prompt and earlier commands");
  assert.match(await main(), /Export the customers.*psql -c/s);
  await inspect(page, "content-approval");
});

test("an open page forgets content that is erased", async () => {
  await page.show("/session?id=run-42");
  await click("Show prompts, commands and results");
  assert.match(await main(), /Export the customers/);
  await world.sh(
    "proofline payload erase --tenant acme --session run-42 --ground request --signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem",
  );
  await shows(page, "Show prompts, commands and results");
  await page.reload();
  await loaded(page);
  assert.doesNotMatch(await main(), /Export the customers/);
});
