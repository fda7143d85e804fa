// Every screen, command and export says the same about each call as the test's
// own record of what it sent.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { context, trace } from "@opentelemetry/api";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { TracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace";
import { download, inspect, panel, shows } from "./browser.js";
import { PASSPHRASE, World, agent } from "./world.js";

const RITA = "--tenant acme --signer rita=keys/rita.key.pem";
const BOTH = `${RITA} --signer sam=keys/sam.key.pem`;
const SESSION = "every-kind";

const world = new World();
const actor = agent(SESSION, { name: "truthful" });
/** The entry, the state and the payment of each call of `SESSION`. */
const truth = [];
let rita, page;

const proofline = (command) => world.sh(`proofline ${command}`);
const words = async (locator) =>
  (await locator.innerText()).replace(/\s+/g, " ");

function intent(tool, name, more = {}) {
  const event = { ...actor.asks(tool, `crm://${name}`), ...more };
  Object.assign(event.action_intent, {
    action_digest: createHash("sha256").update(name).digest("hex"),
    amount_minor: "1000",
    currency: "EUR",
  });
  return event;
}

const pays = (call) =>
  actor.event({
    action_outcome: {
      intent_event_id: call.event_id,
      status: "succeeded",
      amount_minor: "1000",
      currency: "EUR",
    },
  });

/** Sends an attempt, with its payment if it runs, and returns its entry. */
const attempt = (call, runs = false) =>
  world.append(runs ? [call, pays(call)] : [call]);

async function call(state, event, runs = false) {
  const entry = await attempt(event, runs);
  truth.push({ entry, state, paid: runs ? 1000 : 0 });
  return truth.at(-1);
}

async function makeCalls() {
  const transfer = (name) => intent("transfer", name);
  const answer = (verb, { entry }) =>
    proofline(`approval ${verb} ${entry} --reason checked ${RITA}`);

  const plain = intent("get_booking", "plain");
  plain.attribution.agent.model_name = "small-1";
  await call("allowed", plain, true);
  await call("not asked", intent("lookup", "told", { unasked: true }), true);

  const repeated = await call("approved", transfer("repeated"));
  await attempt(transfer("repeated"));
  await attempt(transfer("repeated"));
  await answer("grant", repeated);
  await attempt(transfer("repeated"), true);
  repeated.paid = 1000;
  // The same action again needs its own approval.
  await call("waiting", transfer("repeated"));

  await answer("deny", await call("refused", transfer("refused")));
  await attempt(transfer("refused"));

  const own = intent("discard_draft", "own", { can_confirm: true });
  await call("confirmed", own, true);

  // Each attempt that ran is a call, also if its outcome comes late.
  const ignored = [transfer("ignored"), transfer("ignored")];
  for (const event of ignored)
    (await call("ran despite the block", event)).paid = 1000;
  await page.show("/calls?tenant=acme");
  await world.append(ignored.map(pays));

  const earlier = `${BigInt(Date.now() - 2 * 3_600_000) * 1_000_000n}`;
  const late = intent("lookup", "late", { observed_unix_ns: earlier });
  await call("allowed", late, true);

  // Its rule contains the session.
  await call("denied", intent("read_other_booking", "foreign"));
}

before(async () => {
  await world.start();
  await world.govern();
  rita = await world.console("rita");
  page = await rita.open();
  await makeCalls();
});
after(() => world.stop());

const byEntry = (rows) => rows.toSorted((a, b) => a.entry - b.entry);
const states = () => truth.map(({ entry, state }) => ({ entry, state }));

/** Checks a text such as "9 calls · 2 ran despite the block · 1 denied". */
function assertCounts(text, where) {
  const counts = truth.map(
    ({ state }) =>
      `${truth.filter((it) => it.state === state).length} ${state}`,
  );
  for (const count of [`${truth.length} calls`, ...counts])
    assert.match(text, new RegExp(`\\b${count}`), where);
}

/** No cell of these files has a quote or a line break. */
function records(csv) {
  const [heading, ...rows] = csv
    .trim()
    .split("\r\n")
    .map((line) =>
      line
        .match(/("[^"]*"|[^,]*)(,|$)/g)
        .map((cell) => cell.replace(/^"|"?,?$/g, "")),
    );
  return rows.map((row) =>
    Object.fromEntries(heading.map((name, column) => [name, row[column]])),
  );
}

const ofCsv = (csv) =>
  byEntry(
    records(csv)
      .filter((it) => it.session === SESSION)
      .map((it) => ({
        entry: it.entry ?? it.index,
        state: it.state,
        paid: Number(it.paid_minor),
      })),
  );

async function assertScreens(on) {
  for (const address of [
    `/calls?session=${SESSION}`,
    `/calls?agent=truthful&verify=1`,
    `/lineage?session=${SESSION}`,
  ]) {
    await on.show(address);
    const rows = await on.locator(".calls tbody tr").evaluateAll((all) =>
      all.map((row) => ({
        entry: row.dataset.key,
        state: row.querySelector("[data-label=State] bdi").textContent,
      })),
    );
    for (const row of rows) row.state = row.state.replace(" by rita", "");
    assert.deepEqual(byEntry(rows), states(), address);
  }

  for (const [address, name] of [
    [`/session?id=${SESSION}`, "Timeline"],
    ["/agent?id=truthful", "Access review"],
    [`/incident?session=${SESSION}`, "Blast radius"],
  ]) {
    await on.show(address);
    assertCounts(await words(panel(on, name)), address);
  }

  await on.show(`/session?id=${SESSION}`);
  assert.match(await words(panel(on, "Timeline")), /70\.00 EUR paid/);
  for (const { entry, state } of truth) {
    const step = on.locator(`li.step[data-key="${entry}"]`);
    assert.match(await words(step), new RegExp(state), `entry ${entry}`);
  }
  const waiting = truth.find((it) => it.state === "waiting");
  const step = on.locator(`li.step[data-key="${waiting.entry}"]`);
  assert.doesNotMatch(await words(step), /rita/);
  assert.match(await words(on.locator("li.step").first()), /crm:\/\/late/);

  await on.show("/sessions?agent=truthful");
  assert.match(
    await words(on.locator("tbody tr")),
    new RegExp(` ${truth.length} 1 denied 6 held`),
  );

  await on.show("/rules?tenant=acme");
  const count = on.locator('tr[data-key="transfers"] a[href*="from="]');
  assert.equal(await count.innerText(), "5");
  await on.show(await count.getAttribute("href"));
  await shows(on, "5 calls");
}

test("each screen has the state of each call, also after a restart", async () => {
  await assertScreens(page);
  for (const { entry, state } of truth) {
    await page.show(`/entry?index=${entry}`);
    assert.match(await words(page.locator("p.lead")), new RegExp(`${state}$`));
  }
  await page.show(`/session?id=${SESSION}`);
  await inspect(page, "every-kind");

  // A new index reads all entries at once, from nodes that have restarted.
  await world.sh(`proofline-cluster down --dir "$PWD"
    proofline-cluster up --dir "$PWD"`);
  const again = await world.console("rita", "--index-dir", "other-index");
  await assertScreens(await again.open());
});

test("commands and exports have the same states, and their payments add up", async () => {
  const filter = `--session ${SESSION} --tenant acme`;
  const { calls } = await world.json(`log calls ${filter}`);
  const listed = calls.map(({ index, state }) => ({ entry: index, state }));
  assert.deepEqual(byEntry(listed), states());
  assert.deepEqual(
    ofCsv(await proofline(`log calls ${filter} --format csv`)),
    truth,
  );

  // An answer lacks the key of the agent.
  for (const start of [filter, "--agent truthful --tenant acme"]) {
    const table = await proofline(`log query ${start}`);
    const csv = ofCsv(await proofline(`log query ${start} --format csv`));
    for (const { entry, state } of truth) {
      assert.match(table, new RegExp(`^${entry} .* ${state}$`, "m"));
      assert.equal(csv.find((it) => it.entry === entry).state, state);
    }
  }
  for (const { entry, state } of truth)
    assert.equal((await world.json(`review action ${entry}`)).state, state);

  await page.show(`/calls?session=${SESSION}`);
  const button = page.getByRole("button", { name: "Download CSV" });
  const file = await download(page, () => button.click());
  assert.deepEqual(ofCsv(readFileSync(file, "utf8")), truth);

  await world.sh(`proofline evidence export ${filter} --out kinds.zip
    proofline-verify kinds.zip --policy policy.txt --report kinds.html`);
  assertCounts(world.read("kinds.html"), "the evidence report");
  assert.match(world.read("kinds.html"), /reported these models: small-1\./);
});

test("packs have those rows, draw their sample from them, and add up across any edge", async () => {
  const pack = async (name, terms) => {
    await world.sh(`proofline audit --tenant acme ${terms} --out ${name}.zip --allow-incomplete
      proofline-verify ${name}.zip --policy policy.txt --out-dir ${name} --allow-incomplete`);
    return (table) => world.read(`${name}/tables/${table}.csv`);
  };
  const entries = (csv) => records(csv).map((it) => it.entry);
  const sample = "--from 0 --sample 100 --seed tulip";

  const whole = await pack("whole", `${sample} --calls`);
  assert.deepEqual(ofCsv(whole("calls")), truth);
  const all = truth.map((it) => it.entry);
  assert.deepEqual(entries(whole("sample")), all);
  assert.deepEqual(entries(whole("call-resources")), all);
  assert.deepEqual(entries((await pack("drawn", sample))("sample")), all);

  const sum = (rows, cell) => rows.reduce((sum, it) => sum + +it[cell], 0);
  const edges = [truth[0], truth[2], truth[7]].map((it) => +it.entry + 1);
  for (const edge of edges) {
    const first = await pack(`to-${edge}`, `--from 0 --to ${edge} --calls`);
    const second = await pack(`from-${edge}`, `--from ${edge} --calls`);
    const rows = [first, second].flatMap((it) => records(it("calls")));

    assert.equal(sum(rows, "paid_minor"), sum(truth, "paid"), `at ${edge}`);
    assert.equal(sum(rows, "asked_minor"), 1000 * truth.length, `at ${edge}`);
    const own = rows.filter((it) => it.carried_over === "false");
    assert.equal(own.length, truth.length, `at ${edge}`);
  }
});

test("an incident keeps its own containments, and a released session is not stopped", async () => {
  const sign = async (reason) => {
    await page.getByLabel("recorded in the log").fill(reason);
    await page.getByLabel("Passphrase").fill(PASSPHRASE);
    await page.getByRole("button", { name: /^Sign/ }).dblclick();
  };
  const incident = async () =>
    (await world.json("incident list --closed --tenant acme")).incidents[0];

  await page.show("/incident?containment=1");
  await page.getByRole("link", { name: "Open an incident" }).click();
  await sign("foreign read");
  await shows(panel(page, "Stages"), "by rita");
  assert.equal((await incident()).severity, "critical");

  const open = await attempt(agent("other", { name: "truthful" }).asks("pay"));
  await page.show("/incident?containment=1");
  await page.getByRole("link", { name: "Contain agent" }).click();
  await sign("all of it");
  await shows(panel(page, "Since containment 2"), "Still open: 1 call");
  await shows(panel(page, "Since containment 2"), open);
  assert.deepEqual((await incident()).containments, ["1", "2"]);

  for (const id of [1, 2])
    await proofline(`contain release ${id} --reason harmless ${BOTH}`);
  for (const address of ["containment=1", "id=containment-1"]) {
    await page.show(`/incident?${address}`);
    const state = await words(page.locator("[data-key=state]"));
    assert.match(state, /^Not stopped\./);
    assert.doesNotMatch(state, /Stopped/);
  }

  for (const stage of [
    "contained",
    "preserved",
    "scoped",
    "classified --cause compromise",
    "credentials-revoked",
    "policy-rebuilt",
    "closed",
  ])
    await proofline(`incident advance containment-1 ${stage} ${RITA}`);
  const again = await attempt(intent("read_other_booking", "again"));
  await page.show(`/incident?entry=${again}`);
  assert.equal(await panel(page, "Stages").count(), 0);
  await shows(page, "Open an incident");

  await proofline(
    `contain suspend other --incident containment-1 --reason late ${RITA}`,
  );
  assert.deepEqual((await incident()).containments, ["1", "2"]);
});

test("overlapping spans are in the order of their beginnings, and a guarded call counts once", async () => {
  const relay = `http://${world.read("relay/address").trim()}`;
  const token = world.read("relay/token").trim();
  for (const [tool, call_id] of [
    ["third", "c-third"],
    ["fourth", "c-own"],
    ["other", "c-second"],
  ]) {
    const asked = await fetch(`${relay}/v1/ask`, {
      method: "POST",
      headers: { authorization: `Bearer ${token}` },
      body: JSON.stringify({ session: "talk", tool, call_id }),
    });
    assert.equal((await asked.json()).go, true);
  }

  const exporter = new OTLPTraceExporter({
    url: `${relay}/otlp/${token}/v1/traces`,
  });
  const provider = new TracerProvider({
    spanProcessors: [new SimpleSpanProcessor({ exporter })],
  });
  const tracer = provider.getTracer("test");
  const now = Date.now();
  const start = (operation, second, more, parent) =>
    tracer.startSpan(
      operation,
      {
        startTime: now + 1000 * second,
        attributes: {
          "gen_ai.operation.name": operation,
          "gen_ai.conversation.id": "talk",
          ...more,
        },
      },
      parent && trace.setSpan(context.active(), parent),
    );
  const run = start("invoke_agent", -50, { "gen_ai.agent.name": "helper" });
  const tool = (name, second) =>
    start(
      "execute_tool",
      second,
      { "gen_ai.tool.name": name, "gen_ai.tool.call.id": `c-${name}` },
      run,
    );
  const slow = tool("first", -40);
  tool("second", -30).end(now - 29_000);
  tool("third", 0).end(now);
  tool("fourth", 0).end(now);
  slow.end(now);
  run.end(now);
  await provider.shutdown();

  await page.show("/session?id=talk/helper");
  await shows(panel(page, "Timeline"), "first");
  await shows(panel(page, "Timeline"), "second");
  assert.match(await words(panel(page, "Timeline")), /started.*first.*second/);

  for (const address of ["tool=third", "tool=third&verify=1"]) {
    await page.show(`/calls?${address}`);
    assert.match(await words(page.locator(".count")), /^1 call$/);
    assert.match(await words(page.locator(".calls tbody")), /allowed succ/);
  }

  // The id of another tool's call links nothing, and neither does the tool alone.
  assert.match(
    await proofline("log calls --tool second --tenant acme"),
    /not asked/,
  );
  assert.match(
    await proofline("log calls --tool fourth --tenant acme 2>&1"),
    /at most 2 calls/,
  );
  await page.show("/calls?tool=fourth&verify=1");
  await shows(page, "at most 2 calls");
});

test("no open page stays green while a majority is stopped", async () => {
  const pages = {};
  for (const path of ["/", "/cluster", "/rules", "/approvals", "/incidents"]) {
    pages[path] = await rita.open();
    await pages[path].show(`${path}?tenant=acme`);
  }
  const alarms = ["/", "/cluster"].map((path) =>
    pages[path].locator("[data-key=health] .bad").first(),
  );
  for (const alarm of alarms) assert.equal(await alarm.count(), 0);

  const nodes = world.read("processes").trim().split("\n").map(Number);
  const signal = (name) =>
    nodes.slice(1).forEach((it) => process.kill(it, name));
  signal("SIGSTOP");
  try {
    for (const alarm of alarms) await alarm.waitFor();
  } finally {
    signal("SIGCONT");
  }

  for (const alarm of alarms) await alarm.waitFor({ state: "detached" });
  await proofline(`contain suspend afterwards --reason awake ${RITA}`);
  await attempt(agent("awake").asks("refund"));
  await world.transfer("awake", { isKept: false });
  for (const path of ["/", "/incidents"])
    await shows(pages[path], "afterwards");
  await shows(pages["/approvals"], "bank://accounts/DE89");
  await shows(pages["/rules"].locator('tr[data-key="refunds"]'), /^1$/);
});
