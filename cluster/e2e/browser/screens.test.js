// Every screen, empty and full; filters, search, what is live, and the index.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { download, inspect, loaded, newPage, panel, shows } from "./browser.js";
import { ISSUER, REGISTRARS, World, agent } from "./world.js";

const HOSTILE =
  "-x'; touch pwned; echo \"$(touch pwned)`id`<img src=x onerror=alert(1)>\u202e!";
const RITA = "--tenant acme --signer rita=keys/rita.key.pem";
const world = new World();
let page, admin;

before(async () => {
  await world.start(1);
  await world.sh(
    "mkdir -p clients/journals; openssl rand -hex 32 > clients/journals/pseudonym.key",
  );
  // As a spreadsheet in a German locale saves it.
  writeFileSync(
    `${world.root}/people.csv`,
    "\ufeffUser ID;Display Name;Issuer\r\nOmar;Haddad, O. <b>;\r\nmia_li_3668;Mia Li;https://idp.acme.example\r\nnobody;Zed Unseen;\r\n",
  );
  page = await (
    await world.console(
      "rita",
      "--people",
      "people.csv",
      "--index-dir",
      "index",
    )
  ).open();
});
after(() => world.stop());

/**
 * Each screen says what it should, passes the inspection, and says what each
 * answer rests on.
 */
async function walk(parent, kind, screens, on = page) {
  for (const [name, address, ...texts] of screens) {
    await parent.test(name, async () => {
      await on.show(address);
      await inspect(on, `${kind}-${name}`);
      const shown = await on.locator("main").innerText();
      texts.forEach((text) => assert.match(shown, text));
      assert.doesNotMatch(shown, /Could not load\.|nothing found/i);
      for (const heading of await on
        .locator(".panel > header")
        .allInnerTexts()) {
        assert.match(
          heading,
          /From (one node|the index)|Verified|^(Your \w+|Simulation|Open a file|Nodes|Effect|Audit pack|Commands and prompts)$/,
        );
      }
      assert.match(
        await on.locator(".command").first().innerText(),
        /^proofline /,
      );
    });
  }
}

const listed = async (filter, on = page) => {
  await on.show(`/sessions?${new URLSearchParams(filter)}`);
  return on.locator("tbody .title").allInnerTexts();
};
const boxes = (kind) =>
  page.locator(`.graph .node.${kind} title`).allTextContents();

test("an empty ledger", async (parent) => {
  await walk(parent, "empty", [
    ["overview", "/", /Nothing needs attention/, /Calls\s+0\s/],
    ["incidents", "/incidents", /No open incidents/],
    ["agents", "/agent", /No agents/],
    ["history", "/approvals?answered=1", /No matching decisions/],
    ["incident", "/incident?session=none", /Not stopped/],
    ["calls", "/calls", /No matching calls/],
    ["sessions", "/sessions", /No matching sessions/],
    ["session", "/session?id=none", /No entries in this session/],
    ["entry", "/entry?index=0", /genesis/],
    ["lineage", "/lineage", /Choose where to start/],
    ["agent", "/agent?id=none", /Agent not found/],
    ["approvals", "/approvals", /No pending approvals/],
    ["rules", "/rules", /No active rules/],
    [
      "cluster",
      "/cluster",
      /need a role for all tenants/,
      /cosigned \d+ s ago/,
    ],
    ["search", "/search?q=run-42", /No matching id or name/],
    ["command", "/command", /Review file/],
    ["audit", "/audit", /Download audit pack/],
  ]);
  for (const address of ["/", "/sessions", "/approvals", "/search?q=x"]) {
    await page.show(address);
    assert.equal(
      await page.locator("main .proven").count(),
      0,
      `${address} has no proof, so nothing is green`,
    );
  }
});

test("a ledger with an incident", async (parent) => {
  await Promise.all([world.govern(), world.collector("globex")]);
  const [calm, main, below] = [
    agent("booking-903", { person: "Omar" }),
    agent("booking-905"),
    agent("booking-905-pay", { parent: "booking-905", name: "payments" }),
  ];
  const watch = (state) =>
    main.event({
      annotation: {
        key: "proofline.watch",
        value: JSON.stringify({
          connector: "hook",
          since_unix_ns: `${Date.now()}000000`,
          state,
          next_within_s: 60,
        }),
      },
    });
  const past = [
    ...calm.does("get_booking", "crm://bookings/3"),
    calm.event({ run_ended: { status: "succeeded" } }),
  ];
  await world.append(
    past.map((event) => ({
      ...event,
      observed_unix_ns: "2026-03-02T10:00:00Z",
    })),
  );
  await world.append([
    watch("watching"),
    main.event({ intent_declared: { template: "change a flight" } }),
    main.does("get_customer", "crm://customers/dana", "confidential"),
    watch("lost"),
  ]);
  const refund = await world.append([
    main.does("refund"),
    below.asks("get_booking"),
    main.asks("read_other_booking", "crm://bookings/88", "restricted"),
  ]);
  await world.append([below.does("refund", "crm://bookings/88", "restricted")]);
  await world.append([agent("of-globex").does("refund")], "globex");
  const transfer = await world.transfer("booking-911", { isKept: true });
  await world.sh(`proofline incident open inc-7 --title 'Booking of another customer' --severity critical --containment 1 ${RITA}
    proofline session seal booking-903 --reason done ${RITA}`);
  await walk(parent, "full", [
    [
      "overview",
      "/",
      /Calls\s+6\s+by 2 agents\s+Denied\s+2\s.*approval\s+1\s+1 pending now\s+Incidents opened\s+1\s/s,
      /Incident: Booking of.*Approval: transfer of airline.*Contained: session booking-905/s,
      /support\s+4\s+1\s+payments\s+2\s+1\s/,
      /refunds high\s+2\s/,
    ],
    [
      "incidents",
      "/incidents",
      /Booking of another customer\s+inc-7\s+critical\s+opened\s+contained/,
      /Containment 1\s+session booking-905/,
    ],
    [
      "incident",
      "/incident?id=inc-7",
      /support, acting for Dana, matched the rule foreign-read/,
      /Stopped\. /,
      /1 denied call ran anyway/,
      /1 restricted/,
      /23 h \d+ min left/,
    ],
    [
      "sessions",
      "/sessions",
      /booking-903\s+bookings\s+support\s+for Haddad, O\. <b>.*succeeded\s+4, sealed\s+gateway/s,
      /1 outcome missing/,
    ],
    [
      "session",
      "/session?id=booking-905",
      /Gap\. Not monitored/,
      /Prompt change a flight.*refund crm:\/\/bookings\/7 allowed refunds\s+A refund without.*?Result: succeeded.*Sub-agent payments.*ran despite the block.*read_other_booking/s,
    ],
    [
      "below",
      "/session?id=booking-905-pay",
      /Stopped \(unverified\)/,
      /ran despite the block/,
    ],
    [
      "entry",
      `/entry?index=${refund}`,
      /purpose\s+\d+\s+change a flight/,
      /Leaf hash/,
    ],
    [
      "lineage",
      "/lineage?resource=crm://bookings/88",
      /booking-905-pay/,
      /How the keys are linked/,
    ],
    ["agents", "/agent", /payments\s+unregistered/],
    [
      "agent",
      "/agent?id=support",
      /Customer care/,
      /No learned limit on calls in a turn/,
      /refund\s+used, not granted/,
      /cancel_booking\s+granted, not used/,
    ],
    ["approvals", "/approvals", /transfer of airline/],
    ["approval", `/approvals?entry=${transfer}`, /"amount": 1250/],
    ["rules", "/rules", /alice and bob/, /high\s+alert\s+2\s/],
    [
      "search",
      "/search?q=Dana",
      /person\s+Dana\s+https:\/\/idp.acme.example Dana/,
    ],
    ["decide", "/decide?do=revoke&id=booking-911", /end all sessions of Dana/],
    [
      "decide-agent",
      "/decide?do=agent&id=support",
      /4 sessions/,
      /not notified about support/,
    ],
  ]);
  admin = await (await world.console("admin")).open();
  await walk(
    parent,
    "full",
    [
      [
        "cluster",
        "/cluster",
        /node-1\s+leader/,
        /disabled: messages queued/,
        /3,600,000/,
      ],
    ],
    admin,
  );
  for (const [on, file, says] of [
    [page, "simulation.json", "names this report"],
    [admin, "rules.cedar", "foreign-read"],
  ]) {
    await on.show("/rules");
    await on.locator("[type=file]").setInputFiles(`${world.root}/${file}`);
    await on.getByRole("button", { name: "Show result" }).click();
    await shows(panel(on, "Simulation result"), says);
  }
});

test("each everyday task takes at most three clicks from the overview", async () => {
  const click = async (...links) => {
    await page.show("/");
    for (const link of links) {
      await Promise.all([page.waitForEvent("load"), link.first().click()]);
      await loaded(page);
    }
  };
  const link = (name) => page.getByRole("link", { name, exact: true });
  const denied = page.locator(".tile.denied-series");
  const saved = (name) =>
    download(page, () => page.getByRole("button", { name }).click());

  await click(denied);
  await inspect(page, "full-calls");
  assert.match(
    await page.locator(".calls").innerText(),
    /Dana\s+payments\s+refund.*ran despite the block\s+built-in\/contained\s+ran.*denied\s+foreign-read\s+none reported/s,
  );
  const command = await page.locator(".command").innerText();
  assert.equal(
    readFileSync(await saved("Download CSV"), "utf8"),
    await world.sh(`${command} --format csv`),
  );

  await click(denied, link("read_other_booking"));
  await shows(page.locator(".deciding"), "foreign-read");
  await shows(page, "To verify the export offline");
  await inspect(page, "full-why");
  await world.sh(
    `proofline-verify ${await saved("Export proof")} --policy policy.txt`,
  );

  await click(denied, link("Dana"), link("Verify"));
  await shows(page, "complete by proof");
  await shows(page.locator(".count"), "6 calls");

  await click(denied, link("Dana"), link("Contain person"));
  await shows(page, `every event of person ${ISSUER} Dana`);
  await shows(page, "Sign and contain");
});

test("each figure of the overview leads to exactly its calls", async () => {
  await page.show("/");
  const figures = await page
    .locator(".tile[href^='/calls'], .numbers a[href^='/calls?from']")
    .evaluateAll((all) =>
      all.map((it) => [
        it.getAttribute("href"),
        Number((it.querySelector("strong") ?? it).textContent),
      ]),
    );
  assert.equal(figures.length, 10);

  for (const [address, count] of figures) {
    await page.show(address);
    assert.equal(await page.locator(".calls tbody tr").count(), count, address);
  }
});

test("a person's day is the same on every page, and says that it was reported late", async () => {
  for (const path of ["calls?person", "lineage?depth=0&principal"]) {
    await page.show(`/${path}=Omar&from=2026-03-02&to=2026-03-03`);
    assert.match(
      await page.locator(".calls").innerText(),
      /2026-03-02 10:00:00\s+reported \d+ days later.*succeeded/s,
    );
    await page.show(`/${path}=Omar&from=2026-03-03`);
    assert.equal(await page.locator(".calls").count(), 0);
  }
});

test("a session nests its sub-agents, and its graph tells reached from blocked", async () => {
  await page.show("/session?id=booking-905");
  assert.deepEqual(
    await page.locator(".nested .step strong:first-child").allInnerTexts(),
    ["get_booking", "refund"],
  );
  assert.deepEqual(
    [...(await boxes("person")), ...(await boxes("agent"))],
    [
      "Person Dana: 1 session",
      "Agent support: booking-905",
      "Sub-agent payments: booking-905-pay",
    ],
  );
  assert.deepEqual(await boxes("blocked"), [
    "Tool airline/read_other_booking: 1 blocked",
  ]);
  assert.deepEqual(await boxes("violation"), [
    "Tool airline/refund: 1 ran anyway · 1 reached",
    "Data crm://bookings/88: 1 ran anyway · 1 blocked · restricted",
  ]);
});

test("a bar of the chart leads to its calls, a filter offers its choices, and the link to a view opens it elsewhere", async () => {
  await page.show("/?range=90d");
  await page.locator(".chart a").last().click();
  await shows(page, "booking-911");
  assert.match(page.url(), /\/calls\?from=.*T00%3A00&to=.*T00%3A00/);
  await page.show("/sessions");
  const offered = (label) =>
    page
      .getByLabel(label, { exact: true })
      .evaluate((input) =>
        [...input.list.options].map((it) => it.label || it.value),
      );
  assert.deepEqual(
    [await offered("Agent"), await offered("Person")],
    [
      ["support", "payments"],
      ["Dana", "Haddad, O. <b>"],
    ],
  );
  await page.getByLabel("Rule", { exact: true }).fill("foreign-read");
  await Promise.all([
    page.waitForEvent("load"),
    page.getByRole("button", { name: "Filter" }).click(),
  ]);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.getByRole("link", { name: "Link to this view" }).click();
  const { pathname, search } = new URL(
    await page.evaluate(() => navigator.clipboard.readText()),
  );
  // The administrator's index follows the whole log.
  await admin.show(pathname + search);
  assert.deepEqual(await admin.locator("tbody .title").allInnerTexts(), [
    "booking-905",
  ]);
  assert.deepEqual(await listed({ tenant: "globex" }, admin), ["of-globex"]);
  await admin.close();
  await page.goto("/sessions?tenant=globex");
  await shows(page, 'no role that reads the tenant "globex"');
});

test("each filter lists the same sessions as the command that the page shows, the newest first", async () => {
  for (const [filter, ...expected] of [
    [{}, "911", "905-pay", "905", "903"],
    [{ agent: "payments" }, "905-pay"],
    [{ person: "Omar" }, "903"],
    [{ person: "haddad, o. <b>" }, "903"],
    [{ person: "00u404" }],
    [{ tool: "airline/refund" }, "905-pay", "905"],
    [{ resource: "crm://bookings/88", agent: "support" }, "905"],
    [{ resource: "crm://nothing" }],
    [{ verdict: "require-approval" }, "911"],
    [{ from: "2100-01-01T00:00" }],
    [{ to: "2026-03-02T10:01" }, "903"],
  ]) {
    const ids = expected.map((id) => `booking-${id}`);
    assert.deepEqual(await listed(filter), ids, JSON.stringify(filter));
    const { sessions } = JSON.parse(
      await world.sh(
        `${await page.locator(".command").innerText()} --output json`,
      ),
    );
    assert.deepEqual(
      sessions.map((it) => it.session_id),
      ids,
    );
  }
  const file = await download(page, () =>
    page
      .getByRole("button", { name: "Export this selection: 1 session" })
      .click(),
  );
  assert.match(
    await world.sh(`proofline-verify ${file} --policy policy.txt`),
    /booking-903/,
  );
});

test("a name that no entry has is refused, because a query would log it", async () => {
  await page.goto("/sessions?person=Dana+Reyes");
  await shows(page, 'no entry names the person "Dana Reyes"');
});

test("an audit pack from the form verifies in the browser, and holds nothing of another tenant", async () => {
  await page.show("/audit");
  await page.getByLabel("Sample size").fill("3");
  await page.getByLabel("Seed").fill("tulip");
  await page.getByLabel("SOC 2").check();
  const file = await download(page, () =>
    page.getByRole("button", { name: "Download audit pack" }).click(),
  );
  assert.match(
    await world.sh(`proofline-verify ${file} --policy policy.txt`),
    /3 of \d+ calls, by the seed "tulip"/,
  );
  const reader = await newPage(page.context().browser());
  await reader.goto(
    `file://${process.env.PROOFLINE_PROGRAMS}/proofline-verify.html`,
  );
  await reader.getByLabel("Evidence file").setInputFiles(file);
  await reader.getByLabel("Policy").setInputFiles(`${world.root}/policy.txt`);
  await shows(reader.getByRole("status"), /^Verified/);
  const report = await reader.locator("#report").innerText();
  assert.match(report, /Booking of another customer/);
  assert.match(report, /SOC2-CC7\.2/);
  assert.match(report, /Nobody outside vouches for the times/);
  assert.doesNotMatch(report, /globex|EU-AI-ACT/);
  await inspect(reader, "verify-audit");
  await reader.close();

  const written = await download(page, () =>
    page.getByRole("button", { name: "Download report" }).click(),
  );
  assert.match(await world.sh(`cat ${written}`), /Booking of another customer/);
});

test("the search takes a part of every kind of id, a display name, and the id behind a pseudonym", async () => {
  const attributes = Object.entries({
    "gen_ai.operation.name": "invoke_agent",
    "gen_ai.agent.id": "support",
    "gen_ai.conversation.id": "imported",
    "user.id": "mia_li_3668",
  });
  const span = {
    traceId: "ab".repeat(16),
    spanId: "cd".repeat(8),
    name: "run",
    startTimeUnixNano: `${Date.now()}000000`,
    endTimeUnixNano: `${Date.now()}000001`,
  };
  const spans = [
    {
      ...span,
      attributes: attributes.map(([key, stringValue]) => ({
        key,
        value: { stringValue },
      })),
    },
  ];
  await world.sh(
    `cat > trace.json; proofline event import otlp trace.json --lane 1 --collector acme-gateway --key acme.key.pem --tenant acme --vantage gateway-observed --issuer ${ISSUER}
    proofline lineage --session imported --tenant acme`,
    JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  );
  for (const [typed, kind] of [
    [" booking-903 ", "session,credential"],
    ["PAYM", "agent"],
    [`${ISSUER} Omar`, "person"],
    ["haddad", "person"],
    ["mia_li_3668", "person"],
    ["mia l", "person"],
    ["ings/88", "resource"],
    ["refund", "tool,rule"],
    ["cr", "resource,resource,resource,resource,system"],
    ["acme-gate", "collector"],
    ["another cust", "incident"],
    ["1", "entry,containment"],
    ["of-globex", ""],
    ["Zed Unseen", ""],
  ]) {
    await page.show(`/search?q=${encodeURIComponent(typed)}`);
    assert.equal(
      String(await page.locator("td.kind").allInnerTexts()),
      kind,
      typed,
    );
    if (!kind) await shows(page, "No matching id or name");
  }
  assert.equal(
    await page.getByRole("link", { name: "Run a verified query" }).count(),
    0,
    "that would record a display name",
  );
  assert.deepEqual(await listed({ person: "mia_li_3668" }), ["imported"]);
  await shows(page, "for Mia Li");
});

test("the commands of the screens run, and hostile text in them is one argument", async () => {
  const index = await world.append([
    agent(HOSTILE, { name: HOSTILE, person: HOSTILE }).does(HOSTILE, HOSTILE),
  ]);
  for (const address of [
    "/",
    "/incident?id=inc-7",
    `/entry?index=${index}`,
    ...["agent?id", "search?q", "session?id"].map(
      (it) => `/${it}=${encodeURIComponent(HOSTILE)}`,
    ),
  ]) {
    await page.show(address);
    assert.equal(await page.locator("main img").count(), 0);
    assert.doesNotMatch(await page.locator("body").innerText(), /\u202e/);
    await world.sh(
      `rm -f answer.evidence.zip\n${(await page.locator(".command").allInnerTexts()).join("\n")}`,
    );
  }
  for (const shell of ["bash", "zsh"]) {
    const shown = await world.sh(
      `PROOFLINE_OUTPUT=json ${await page.locator(".command").first().innerText()}; test ! -e pwned`,
      undefined,
      shell,
    );
    assert.equal(JSON.parse(shown).session.session_id, HOSTILE);
  }
});

test("new events appear, the row under the pointer stays, and the page has asked once", async () => {
  const live = agent("live");
  await world.append(
    [1, 2, 3].map((number) => live.asks("get_booking", `crm://live/${number}`)),
  );
  const questions = async () =>
    (await world.entries()).filter(
      (it) =>
        it.access_recorded?.kind === "lineage" &&
        it.access_recorded.reader.endsWith("/rita"),
    ).length;
  const asked = await questions();
  await page.show("/incident?session=live");
  const actions = panel(page, "Last 20 actions");
  const read = actions.getByText("crm://live/2");
  await read.hover();
  const place = await read.boundingBox();
  await world.sh("proofline lineage --session live --tenant acme");
  await world.append([agent("live").asks("of-another-tenant")], "globex");
  const below = agent("a-long-name-for-a-session-below", { parent: "live" });
  await world.append([
    Array.from({ length: 25 }, () => below.asks("get_booking")),
    live.asks("read_other_booking"),
  ]);
  await shows(
    actions.getByRole("row", { name: /unverified.*read_other_booking/ }),
    "denied",
  );
  await shows(page, "Stopped (unverified)");
  await shows(page, "acknowledged");
  const now = await read.boundingBox();
  assert.ok(
    Math.abs(now.y - place.y) <= 2 && Math.abs(now.x - place.x) <= 2,
    `moved from ${JSON.stringify(place)} to ${JSON.stringify(now)}`,
  );
  assert.doesNotMatch(await page.content(), /of-another-tenant/);
  assert.equal(await questions(), asked + 1);

  await page.getByRole("link", { name: "Refresh and verify" }).click();
  await shows(page.locator(".note.proven"), "Stopped.");
  await world.sh(
    `proofline contain release 2 --reason harmless ${RITA} --signer sam=keys/sam.key.pem`,
  );
  await shows(page, "Not stopped.");
});

test("an approval appears by itself and moves nothing else, as does the finding of a new rule", async () => {
  await page.show("/");
  const places = () =>
    page
      .locator(".panel, .tile")
      .evaluateAll((all) =>
        all.slice(0, 8).map((it) => it.getBoundingClientRect().top),
      );
  const before = await places();
  await page.getByRole("searchbox").fill("half a word");
  const index = await world.transfer("booking-912", { isKept: false });
  const row = panel(page, "Needs attention").locator(`li[data-key="${index}"]`);
  await row.waitFor();
  assert.deepEqual(await places(), before);
  assert.equal(await page.getByRole("searchbox").inputValue(), "half a word");
  await world.sh(`proofline approval deny ${index} --reason no ${RITA}`);
  await shows(row, "no longer pending");
  await world.sh(
    `sed -i 's/"refunds"/"newer-rule"/' rules.cedar; proofline rules activate rules.cedar --yes --reason renamed ${REGISTRARS}`,
  );
  await world.append([agent("booking-912").does("refund")]);
  await shows(panel(page, "Needs attention"), "Finding: newer-rule");
});

test("a long answer has pages and a folded graph, and a long list goes on", async () => {
  await world.append(
    Array.from({ length: 1_100 }, (_, number) =>
      agent(`many-${number}`, { name: "crawler" }).asks(
        "get_booking",
        `crm://many/${number}`,
      ),
    ),
  );
  await page.show("/lineage?agent=crawler&direction=down");
  assert.equal(
    (await boxes("folded")).join(),
    "Data 1,092 more: 1,092 reached",
  );
  await inspect(page, "full-folded");
  await panel(page, "Calls")
    .getByRole("link", { name: "Last" })
    .first()
    .click();
  await shows(page, "Rows 1,001 to 1,100 of 1,100");
  await page.show("/calls?resource=crm://many/*");
  await page.getByRole("link", { name: "Older calls" }).click();
  await shows(page.locator("tbody tr:first-child"), "many-999");

  assert.equal((await listed({})).at(-1), "many-1050");
  await page.getByRole("link", { name: "Older sessions" }).click();
  await shows(page.locator("tbody tr:first-child"), "many-1049");
  await loaded(page);
  assert.deepEqual(await listed({ agent: "payments" }), ["booking-905-pay"]);
});

test("a result stays verified while the log grows and other pages store newer checkpoints", async () => {
  let isBusy = true;
  const busy = async () => {
    while (isBusy)
      await world.sh(
        "proofline log query --session booking-903 --tenant acme --profile clients/rita.toml",
      );
  };
  const others = [busy(), busy()];
  await page.show("/lineage?agent=crawler&direction=down");
  const [file] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Export evidence" }).click(),
  ]).finally(() => (isBusy = false));
  await Promise.all(others);
  await shows(panel(page, "Calls"), "Verified");
  assert.equal(file.suggestedFilename(), "crawler.evidence.zip");
});

test("the first page counts accesses that nobody asked for", async (parent) => {
  const access = (app_uid, uid) =>
    JSON.stringify({
      class_uid: 6003,
      time: Date.now(),
      actor: { app_uid, session: { uid: "seen" } },
      resources: [{ uid }],
    });
  const report = (...records) =>
    world.json(
      `event import audit - --collector crm --key crm.key.pem --tenant acme --issuer ${ISSUER}`,
      records.join("\n"),
    );
  await world.sh(`proofline access keys generate crm.key.pem
    proofline access collector register crm --key crm.key.pem --spiffe-id spiffe://proofline.local/admin --tenant acme --vantage target-observed ${REGISTRARS}`);
  await world.append([agent("seen").asks("get_booking")]);
  await report(
    access("support", "crm://bookings/7"),
    access("support", "crm://bookings/8"),
    access("shadow", HOSTILE),
  );
  await walk(parent, "full", [
    [
      "unasked",
      "/",
      /2 without authorization of 3 .* 1 by unregistered agents/,
    ],
  ]);
  await report(access("shadow", "crm://bookings/9"));
  await page.getByRole("link", { name: "Recount" }).click();
  await shows(
    panel(page, "Accesses without authorization"),
    "3 without authorization",
  );
});

test("neither the log nor the index has a display name, and a bad directory file stops the console", async () => {
  const index = readdirSync(`${world.root}/index`)
    .map((file) => readFileSync(`${world.root}/index/${file}`, "latin1"))
    .join();
  for (const text of [index, JSON.stringify(await world.entries())]) {
    assert.match(text, /booking-905/);
    assert.doesNotMatch(text, /haddad|mia li|unseen/i);
  }
  await assert.rejects(
    world.sh(
      "printf 'id,name\\n7,Reyes, Dana\\n' > bad.csv; proofline console --no-browser --port 0 --people bad.csv",
    ),
    /bad.csv: line 2 has more cells/,
  );
});

test("an index that is deleted, damaged or of another log is rebuilt, and names a log that nobody serves", async (rebuilt) => {
  const rebuilds = async (on, expected) => {
    await on.show("/sessions?agent=payments");
    assert.deepEqual(
      await on.locator("tbody .title").allInnerTexts(),
      expected,
    );
  };
  rmSync(`${world.root}/index`, { recursive: true });
  await rebuilds(page, ["booking-905-pay"]);

  // Its log has the same name, and other entries.
  const other = new World();
  rebuilt.after(() => other.stop());
  await other.start(1);
  await other.append([
    agent("elsewhere", { name: "payments" }).asks("get_booking"),
  ]);
  const directory = `${world.root}/moved`;
  const run = async (of, expected, notes = []) => {
    const { child, open } = await of.console("rita", "--index-dir", directory);
    const visitor = await open();
    await rebuilds(visitor, expected);
    assert.deepEqual(
      await visitor.locator(".note strong").allInnerTexts(),
      notes,
    );
    child.kill();
    await Promise.all([once(child, "exit"), visitor.close()]);
  };
  await run(other, ["elsewhere"]);
  await run(world, ["booking-905-pay"]);
  const file = readFileSync(`${directory}/index-1.sqlite`);
  writeFileSync(
    `${directory}/index-1.sqlite`,
    file.fill(0xff, file.length >> 1),
  );
  await run(world, ["booking-905-pay"]);

  const move = (from, to) =>
    other.sh(
      `proofline-cluster down --dir "$PWD"; mv ${from} ${to}; proofline-cluster up --dir "$PWD"`,
    );
  await other.sh(`proofline cluster logs end --reason drill ${REGISTRARS}`);
  await other.append([
    agent("later", { name: "payments" }).asks("get_booking"),
  ]);
  await move("node-1/logs/0", "cold");
  await run(other, ["later"], ["Log 0 is not indexed in full. "]);
  await move("cold", "node-1/logs/0");
  await run(other, ["later", "elsewhere"]);
});
