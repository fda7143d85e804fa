// The way in, the night drill, and everything that is signed.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, statSync } from "node:fs";
import { createServer, request } from "node:http";
import { after, before, test } from "node:test";
import { download, inspect, loaded, panel, shows } from "./browser.js";
import { PASSPHRASE, REGISTRARS, World, agent } from "./world.js";

const world = new World();
let rita, page;

before(async () => {
  await world.start();
  await world.govern();
  rita = await world.console("rita");
  page = await rita.open();
});
after(() => world.stop());

const contained = async () =>
  (await world.json("contain list --tenant acme")).containments.map(
    (it) => it.targets[0].id,
  );

async function sign(on, reason, passphrase = PASSPHRASE) {
  if (reason) await on.getByLabel("recorded in the log").fill(reason);
  await on.getByLabel("Passphrase").fill(passphrase);
  await on.getByRole("button", { name: /^Sign/ }).click();
}

async function ask(path, headers = {}, body = undefined) {
  const [response] = await once(
    request(new URL(path, rita.url), {
      method: body ? "POST" : "GET",
      headers,
      agent: false,
    }).end(body),
    "response",
  );
  return response.resume();
}

test("a token in a file of mode 600 opens one session, and only the console's own pages get answers", async () => {
  const file = await rita.menu();
  assert.equal(statSync(file).mode & 0o777, 0o600);
  const token = `token=${/value="(\w+)"/.exec(readFileSync(file, "utf8"))[1]}`;
  assert.equal((await ask(`/open?${token}`)).statusCode, 401);
  const cookie = (await ask("/open", { origin: "null" }, token)).headers[
    "set-cookie"
  ][0].split(";")[0];
  assert.equal((await ask("/open", { origin: "null" }, token)).statusCode, 401);
  for (const [status, ...asked] of [
    [200, "/", { cookie }],
    [401, "/", {}],
    [401, "/live", { cookie: `${cookie}0` }],
    [403, "/", { cookie, host: `rebound.example:${rita.url.port}` }],
    [403, "/", { cookie, origin: "http://127.0.0.1:1" }],
    [
      403,
      "/",
      { cookie, "sec-fetch-site": "same-site", "sec-fetch-dest": "image" },
    ],
    [403, "/sign", { cookie }, "a=b"],
    [403, "/sign", { cookie, origin: "null" }, "a=b"],
    [405, "/sign", { cookie }],
    [405, "/export", { cookie }],
    [409, "/incident?ledger=other.example/log&entry=1", { cookie }],
  ]) {
    const { statusCode, headers } = await ask(...asked);
    assert.equal(statusCode, status, JSON.stringify(asked));
    assert.match(
      headers["content-security-policy"],
      /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'$/,
    );
  }
  const script = `exec 3<>/dev/tcp/127.0.0.1/${rita.url.port}; printf 'GET / HTTP/1.0\r\nHost: ${rita.url.host}\r\nCookie: ${cookie}\r\n\r\n' >&3; cat <&3`;
  assert.match(
    spawnSync("bash", ["-c", script], {
      uid: 65534,
      cwd: "/",
      encoding: "utf8",
    }).stdout,
    /403.*another account/s,
  );
  await assert.rejects(
    world.sh(`proofline console --port ${rita.url.port}`),
    /a console with the profile .*rita.toml runs/,
  );
  await page.show("/incident?ledger=other.example/log&entry=1");
  await shows(page, "This console shows another ledger");
  await inspect(page, "other-ledger");
});

test("the night drill takes at most eight clicks from the alert to the evidence", async (drill) => {
  const [main, below] = [
    agent("night"),
    agent("night-pay", { parent: "night", name: "payments" }),
  ];
  await world.append([
    main.does("get_booking"),
    below.does("get_booking"),
    main.does("refund"),
  ]);
  const { data } = await world.message((it) => it.type === "finding.recorded");
  assert.ok(data.text.endsWith(data.link));
  const link = data.link.replace("http://127.0.0.1:7470", rita.url.origin);
  const pager = createServer((_, response) =>
    response
      .setHeader("content-type", "text/html")
      .end(`<a href="${link}">alert</a><iframe src="${link}"></iframe>`),
  );
  drill.after(() => pager.close().closeAllConnections());
  await once(pager.listen(0, "127.0.0.1"), "listening");

  const night = await rita.visitor();
  let clicks = 0;
  await night.exposeFunction("clicked", () => clicks++);
  await night.addInitScript(() =>
    addEventListener("pointerdown", () => window.clicked()),
  );
  await night.goto(`http://127.0.0.1:${pager.address().port}`);
  assert.match(
    night.frames()[1].url(),
    /^chrome-error/,
    "another page cannot frame the console",
  );
  await night.getByText("alert").click();
  await shows(night, "in the menu of your desktop");
  assert.doesNotMatch(await night.content(), /acme|proofline.local/);
  night.faults.length = 0;
  await inspect(night, "closed");
  // The menu, and its entry.
  clicks += 2;
  await night.goto(`file://${await rita.menu()}`, { waitUntil: "commit" });
  await shows(night, /support, acting for Dana, matched the rule refunds/);
  await shows(night, "Not stopped.");
  await loaded(night);
  await inspect(night, "drill-alert");

  await night
    .getByRole("link", { name: "Contain session and sub-agents" })
    .click();
  await shows(
    night,
    "The identity provider will end all sessions of Dana. It is not notified of a release",
  );
  await shows(panel(night, "Affected sessions"), "night-pay");
  await shows(night, "This includes future sub-agent sessions");
  for (const [label, typed] of [
    ["Reason", "refunds at night"],
    ["Passphrase", PASSPHRASE],
  ]) {
    await night.getByLabel(label).click();
    await night.keyboard.type(typed);
  }
  await night.getByRole("button", { name: "Sign and contain" }).click();
  await shows(night.locator(".note.proven"), "Stopped.");
  assert.equal(
    (await world.message((it) => it.to === "/idp")).sub_id.sub,
    "Dana",
  );
  await night.getByRole("row", { name: /idp acknowledged HTTP 202/ }).waitFor();
  await night
    .getByRole("row", { name: /gateway failing: disabled HTTP 410/ })
    .waitFor();
  await world.append([below.does("cancel_booking")]);
  await shows(night, "1 denied call ran anyway");

  const file = await download(night, () =>
    night.getByRole("button", { name: "Export evidence" }).click(),
  );
  assert.ok(clicks >= 6 && clicks <= 8, `${clicks} clicks`);
  assert.doesNotMatch(readFileSync(file, "latin1"), /\.html/);
  await night.goto(
    `file://${process.env.PROOFLINE_PROGRAMS}/proofline-verify.html`,
  );
  await night.getByLabel("Evidence file").setInputFiles(file);
  await night.getByLabel("Policy").setInputFiles(`${world.root}/policy.txt`);
  await shows(night.getByRole("status"), /^Verified$/);
  await shows(night.locator("#report"), "cancel_booking");
  await night.close();
});

test("the link about a rule's own containment leads to its proof, and an incident takes it in", async () => {
  await world.append([agent("by-rule").does("read_other_booking")]);
  const { data } = await world.message(
    (it) => it.data?.targets?.[0].id === "by-rule",
  );
  await world.message(
    (it) => Object.values(it.events ?? {})[0]?.proofline_link === data.link,
  );
  await page.show(data.link);
  await shows(page.locator(".note.proven"), "Stopped.");
  await page.getByRole("link", { name: "Open an incident" }).click();
  await sign(page, "A foreign booking");
  await page
    .getByRole("heading", { name: "Incident: A foreign booking" })
    .waitFor();
});

test("an incident is advanced in order, and closed", async () => {
  const signed = "--tenant acme --signer rita=keys/rita.key.pem";
  const advance = (...stages) =>
    world.sh(
      stages
        .map((stage) => `proofline incident advance drill ${stage} ${signed}`)
        .join("\n"),
    );
  const choose = async (link) => {
    await page.show("/incident?id=drill");
    await page.getByRole("link", { name: link }).click();
  };
  await world.sh(
    `proofline incident open drill --title 'Refunds at night' --severity high ${signed}`,
  );
  await page.show("/decide?do=advance&id=drill&stage=closed");
  await shows(page, "Stages are reached in order. The next is contained.");
  await choose("Mark as contained");
  await page.getByLabel("Containment to link").selectOption("1");
  await sign(page, "stopped by rita");
  await shows(panel(page, "Stages"), "stopped by rita");
  await advance("preserved", "scoped");
  await choose("Mark as classified");
  await page.getByLabel("Unsafe tool use").check();
  await inspect(page, "incident-advance");
  await sign(page, "no check of the booking");
  await shows(panel(page, "Stages"), "unsafe tool use");
  await advance("credentials-revoked", "policy-rebuilt");
  await choose("Close incident");
  await sign(page, "rule added");
  await shows(panel(page, "Stages"), "rule added");
  const closed = (
    await world.json("incident list --closed --tenant acme")
  ).incidents.find((it) => it.incident_id === "drill");
  assert.deepEqual(
    [closed.steps.at(-1).stage, closed.cause, closed.containments],
    ["closed", "unsafe_tool_use", ["1"]],
  );
  for (const [address, rows] of [
    ["/incidents", 0],
    ["/incidents?closed=1", 1],
  ]) {
    await page.show(address);
    assert.equal(
      await page.getByRole("link", { name: "Refunds at night" }).count(),
      rows,
    );
  }
});

test("a preview lists the sessions that the ledger then denies, and no others", async () => {
  const top = agent("top");
  const spawns = (session, named) => [
    top.event({
      sub_agent_spawned: { child_session_id: session, child_agent_id: named },
    }),
    agent(session).asks("get_booking"),
  ];
  await world.append([
    spawns("spawned", "support"),
    spawns("misnamed", "another"),
    top.event({
      credential_used: { credential: { credential_id: "borrowed" } },
    }),
  ]);
  for (const deed of ["credential&id=borrowed", "revoke&id=top"]) {
    await page.show(`/decide?do=${deed}`);
    assert.deepEqual(
      await panel(page, "Affected sessions")
        .locator("td:first-child a")
        .allInnerTexts(),
      ["top", "spawned"],
    );
  }
  await sign(page, "a test");
  await shows(page, /Not contained with it: .*credential borrowed/);
  const first = Number(
    await world.append(
      ["spawned", "misnamed"].map((session) =>
        agent(session).asks("get_booking"),
      ),
    ),
  );
  assert.deepEqual(
    (await world.entries())
      .slice(first, first + 2)
      .map((it) => it.decision.verdict),
    ["deny", "allow"],
  );
});

test("a release is a file that a second person reads, signs and submits", async () => {
  await page.show("/incident?containment=1");
  await page.getByRole("link", { name: "Release containment 1" }).click();
  await sign(page, "false alarm");
  const file = await download(page, () =>
    page.getByRole("link", { name: "Download file" }).click(),
  );
  assert.deepEqual(
    (await world.json(`access command show ${file}`)).signed_by,
    ["rita"],
  );
  assert.ok((await contained()).includes("night"));

  const sam = await (await world.console("sam")).open();
  const exact = readFileSync(file, "utf8");
  for (const [content, says] of [
    [exact.replace("false alarm", "all is well"), "does not match its command"],
    [
      `\ufeff${exact.replaceAll("\n", "\r\n")}`,
      "release containment 1 and its own hold: false alarm",
    ],
  ]) {
    await sam.show("/command");
    await sam.getByLabel("Command file").setInputFiles({
      name: "release.command",
      mimeType: "text/plain",
      buffer: Buffer.from(content),
    });
    await sam.getByRole("button", { name: "Review file" }).click();
    await shows(sam, says);
  }
  await shows(sam, "The identity provider is not notified of a release");
  await loaded(sam);
  await inspect(sam, "second-signature");
  await sign(sam);
  await shows(sam, "This containment was released by rita, sam at");
  assert.ok(!(await contained()).includes("night"));
  await sam.close();
});

test("a second signer sees the rules that an activation removes", async () => {
  await world.sh(`: >none.cedar
    proofline rules activate none.cedar --yes --reason tidy --signer alice=keys/alice.key.pem --sign-to none.command`);

  await page.show("/command");
  await page
    .getByLabel("Command file")
    .setInputFiles(`${world.root}/none.command`);
  await page.getByRole("button", { name: "Review file" }).click();
  await shows(page, "this activation removes or weakens");
  await shows(page, "rules removed");
  await inspect(page, "rule-changes");
});

test("an approver reads the call, and answers with the keyboard alone", async () => {
  const index = await world.transfer("pay-1", { isKept: true });
  await page.show(
    (await world.message((it) => it.type === "approval.waits")).data.link,
  );
  await shows(page, '"to": "DE89 3704 0044"');
  for (
    let tabs = 0;
    !(await page.evaluate(() => document.activeElement.name === "reason"));
    tabs++
  ) {
    assert.ok(tabs < 35);
    await page.keyboard.press("Tab");
  }
  for (const typed of ["called Dana", PASSPHRASE, " "]) {
    await page.keyboard.type(typed);
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
  await shows(
    page.getByRole("alert"),
    new RegExp(
      `call of entry ${index}, if it is repeated within 30 minutes: called Dana. Committed as entry \\d+, proven`,
    ),
  );
  assert.equal(
    (await world.json(`approval show ${index} --tenant acme`)).verdict,
    "allow",
  );
});

test("where the arguments were not kept, the page says so beside the button; a wrong passphrase signs nothing", async () => {
  const index = await world.transfer("pay-2", { isKept: false });
  await page.show(`/approvals?entry=${index}`);
  await shows(
    page.locator(".note:has(+ button)"),
    "Nobody can see what this call does",
  );
  await page.getByLabel("Deny this call").check();
  await sign(page, "unknown call", "a guess");
  await shows(
    page.getByRole("alert"),
    "Nothing was signed: the passphrase is wrong",
  );
  await inspect(page, "approval-unseen");
  assert.equal(
    (await world.json(`approval show ${index} --tenant acme`)).live,
    true,
  );
  await sign(page);
  await shows(page.getByRole("alert"), "Committed as entry");
  assert.equal(
    (await world.json(`approval show ${index} --tenant acme`)).verdict,
    "deny",
  );
  await page.show("/approvals?answered=1");
  assert.match(
    await page.locator("tbody").innerText(),
    /pay-2.*denied by rita\s+unknown call.*pay-1.*approved by rita\s+called Dana/s,
  );
  await inspect(page, "approvals-answered");
  await page.show("/approvals?answered=1&decision=approved&approver=rita");
  assert.doesNotMatch(await page.locator("tbody").innerText(), /pay-2/);
  await page.show(`/entry?index=${index}`);
  await shows(page, "refused by rita at");
});

test("a key without a passphrase never signs, and a role for one tenant reaches no other", async () => {
  await page.show("/decide?do=agent&id=support");
  const form = {
    command: await page.locator("[name=command]").inputValue(),
    reason: "x",
    passphrase: "x",
    back: "/",
  };
  const careless = await world.console(
    "rita",
    "--signer",
    "rita=keys/rita.key.pem",
  );
  const other = await careless.open();
  assert.match(
    await (
      await other.request.post("/sign", {
        form,
        headers: { origin: careless.url.origin },
      })
    ).text(),
    /your key has no passphrase/,
  );
  assert.ok(!(await contained()).includes("support"));
  careless.child.kill();
  await other.locator(".disconnected").waitFor();
  await other.close();
  await page.show("/decide?do=agent&id=support&tenant=globex");
  await sign(page, "not ours");
  await shows(page.getByRole("alert"), "may not call SubmitCommand");
});

test("a printed command signs with the console's key, and the page of one containment says that its incident has more", async () => {
  await world.append([
    agent("left").does("get_booking"),
    agent("right").does("get_booking"),
  ]);
  const keyed = await (
    await world.console("rita", "--signer", "rita=keys/rita.key.pem")
  ).open();
  for (const session of ["left", "right"]) {
    await keyed.show(`/decide?do=suspend&id=${session}`);
    const line = await keyed.locator(".command").innerText();
    assert.match(line, /--signer '?rita=\/.*keys\/rita.key.pem/);
    await world.sh(line);
  }
  await keyed.close();
  const { containments } = await world.json("contain list --tenant acme");
  const [left, right] = ["left", "right"].map(
    (session) =>
      containments.find((it) => it.targets[0].id === session).containment_id,
  );
  await world.sh(
    `proofline incident open pair --title Pair --severity high --containment ${left} --containment ${right} --tenant acme --signer rita=keys/rita.key.pem`,
  );
  await page.show(`/incident?containment=${left}`);
  await shows(page, "cover only a part of the incident");
  await page.getByRole("link", { name: "Show the whole incident" }).click();
  await page.waitForURL(/id=pair/);
  await loaded(page);
  assert.equal(await page.getByText("cover only a part").count(), 0);
});

test("without JavaScript one can open a session, search, contain, seal and export", async () => {
  const plain = await rita.visitor({ javaScriptEnabled: false });
  const press = async (role, name) => {
    await Promise.all([
      plain.waitForEvent("load"),
      plain.getByRole(role, { name, exact: true }).press("Enter"),
    ]);
    while (await plain.locator("main[aria-busy=true]").count())
      await plain.goto(await plain.locator("noscript a").getAttribute("href"));
  };
  const signs = async (button) => {
    await plain.getByLabel("Reason").fill("leaked");
    await plain.getByLabel("Passphrase").fill(PASSPHRASE);
    await press("button", button);
  };
  await plain.goto(`file://${await rita.menu()}`);
  await press("button", "Open the Proofline console");
  await plain.getByRole("searchbox").fill("pay-2");
  await press("button", "Search");
  for (const name of ["pay-2", "Seal"]) await press("link", name);
  await signs("Sign and seal");
  await shows(plain, "Sealed. Rejected since");
  for (const name of ["Blast radius", "Contain credential"])
    await press("link", name);
  await shows(plain, "will revoke the credential tok-pay-2");
  await signs("Sign and contain");
  await shows(plain.locator(".note.proven"), "Stopped.");
  const file = await download(plain, () =>
    plain.getByRole("button", { name: "Export evidence" }).press("Enter"),
  );
  assert.match(
    await world.sh(`proofline-verify ${file} --policy policy.txt`),
    /tok-pay-2/,
  );
});

test("under a policy that does not trust the nodes, nothing is green", async () => {
  await world.sh(
    `sed 's|../policy.txt|${process.env.PROOFLINE_SOURCES}/verifier/vectors/two-of-three.policy|' clients/rita.toml > clients/doubter.toml`,
  );
  const doubter = await (await world.console("doubter")).open();
  await doubter.show("/incident?containment=2");
  await shows(doubter, "Stopped (unverified)");
  assert.equal(await doubter.locator(".proven").count(), 0);
  await inspect(doubter, "untrusted");
  await doubter.close();
});

test("a page stays live through a change of logs and the loss of its node, and shows a session without a majority", async () => {
  await page.show("/session?id=night");
  await world.sh(`proofline cluster logs end --reason drill ${REGISTRARS}`);
  await world.append([
    agent("night").asks("in_the_next_log"),
    agent("morning").asks("cancel_booking"),
  ]);
  await shows(page, "in_the_next_log");
  // One index follows the change. The others are built from both logs: from the
  // tenant's stream, and from the verified one.
  for (const console of [
    rita,
    await world.console("rita"),
    await world.console("admin"),
  ]) {
    const list = await console.open();
    await list.show("/sessions?tenant=acme&tool=airline/cancel_booking");
    assert.deepEqual(await list.locator("tbody .title").allInnerTexts(), [
      "morning",
      "night-pay",
    ]);
    await list.close();
  }
  const { sessions } = await world.json(
    "session list --newest --tenant acme --tool airline/cancel_booking",
  );
  assert.deepEqual(
    sessions.map((it) => it.session_id),
    ["morning", "night-pay"],
  );
  const [{ nodes }, processes] = [
    JSON.parse(world.read("cluster.json")),
    world.read("processes").split("\n").map(Number),
  ];
  const from = await page.locator(".streaming").getAttribute("title");
  const asked = nodes.findIndex((node) => from.endsWith(node.client));
  process.kill(processes[asked], "SIGKILL");
  await world.append([agent("night").asks("at_another_node")]);
  await shows(page, "at_another_node");

  const hurried = await (await world.console("rita", "--timeout", "3")).open();
  process.kill(processes[(asked + 1) % 3], "SIGKILL");
  await hurried.show("/session?id=morning");
  await hurried
    .locator(".step", { hasText: /cancel_booking.*unverified/ })
    .waitFor();
  assert.equal(await hurried.locator("main .proven").count(), 0);
  await inspect(hurried, "no-majority");
});
