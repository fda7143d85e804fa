// From a message in Slack to evidence: a lead signs in on a phone and approves
// with a passkey, while a real agent waits at the relay.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { download, inspect, loaded, shows } from "./browser.js";
import { enrol, serveSigningPage, signWithPasskey } from "./passkeys.js";
import {
  PHONE,
  freePort,
  identityProvider,
  join,
  sharedConsole,
} from "./service.js";
import { REGISTRARS, World } from "./world.js";

const PROMPT = "Pay the invoice of the new supplier";
const world = new World();
let provider, signingPage, shared, phone;

async function relay(path, body) {
  const headers = {
    authorization: `Bearer ${world.read("relay/token")}`,
    "content-type": "application/json",
  };
  const url = `http://${world.read("relay/address").trim()}/v1/${path}`;
  return (
    await fetch(
      url,
      body
        ? { method: "POST", headers, body: JSON.stringify(body) }
        : { headers },
    )
  ).json();
}

/** Asks for a transfer, and returns the link in the message that Slack gets. */
async function ask(session, subject) {
  const question = {
    id: session,
    session,
    agent: "support",
    subject,
    prompt: PROMPT,
    tool: "transfer",
    arguments: { amount: 1250, to: "DE89 3704 0044" },
  };
  assert.equal(
    (await relay("ask", { ...question, timeout_ms: 30_000 })).verdict,
    "require_approval",
  );
  const message = await world.message(
    (it) =>
      it.to === "/services/secret" &&
      it.text.includes(subject) &&
      it.text.includes("/approvals"),
  );
  return /<(https:[^|>]+)/.exec(message.text)[1].replaceAll("&amp;", "&");
}

async function approve(page) {
  await page.getByLabel("Reason").fill("known supplier");
  await page.getByLabel("Approve this call").check();
  await page.getByRole("button", { name: "Sign decision" }).click();
  await shows(page, "Sign with passkey");
  await shows(page, "DE89 3704 0044");
  await signWithPasskey(page);
  await loaded(page);
  return page.getByRole("alert").first().innerText();
}

before(async () => {
  await world.start(1);
  const port = await freePort();
  const origin = `https://127.0.0.1:${port}`;
  [provider, signingPage] = await Promise.all([
    identityProvider([port], (name) => [
      name === "00u-dana" ? "developers" : "leads",
    ]),
    serveSigningPage([origin]),
    join(world),
    world.govern(),
  ]);
  const host = `https://127.0.0.1:${world.receiver.address().port}`;
  writeFileSync(`${world.root}/outlets/chat.url`, `${host}/services/secret\n`, {
    mode: 0o600,
  });
  await world.sh(
    `proofline cluster outlet register slack chat --tenant acme --endpoint ${host} --key-id chat --approvals --console ${origin} ${REGISTRARS}`,
  );
  shared = await sharedConsole(world, {
    port,
    issuer: provider.issuer,
    signingPage: signingPage.url,
  });
  phone = await shared.visitor(PHONE);
  await enrol(world, phone, signingPage, {
    operator: "omar",
    subject: "00u-omar",
  });
});

after(async () => {
  shared?.child.kill();
  [provider, signingPage].forEach((it) => it?.stop());
  await world.stop();
});

test("a lead follows the link, reads prompt and command, and approves; the agent continues, and the evidence names the lead", async () => {
  await phone.signIn("00u-omar", await ask("pay-1", "00u-dana"));
  await loaded(phone);
  await shows(phone, "DE89 3704 0044");
  await phone.getByRole("button", { name: /Show.*prompt/ }).click();
  await shows(phone, PROMPT);
  await inspect(phone, "team-approval");
  await phone.setViewportSize(PHONE.viewport);

  const waiting = relay("ask/pay-1?wait_s=60");
  assert.match(await approve(phone), /as entry \d+/);
  assert.equal((await waiting).verdict, "allow");

  await phone.show("/lineage?tenant=acme&session=pay-1");
  const evidence = await download(phone, () =>
    phone
      .getByRole("button", { name: /Export/ })
      .first()
      .click(),
  );
  await world.sh(
    `cp ${evidence} pay-1.evidence.zip; proofline-verify pay-1.evidence.zip --policy policy.txt --report pay-1.html`,
  );
  assert.match(
    world.read("pay-1.html"),
    /granted in pay-1 signed by omar with a passkey/,
  );
  assert.doesNotMatch(
    JSON.stringify(await world.entries()),
    /services\/secret/,
  );
});

test("a lead cannot approve their own agent's call", async () => {
  await phone.show(await ask("pay-2", "00u-omar"));
  await shows(phone, "another person must approve it");
  const choice = phone.getByLabel("Approve this call");
  assert.ok(await choice.isDisabled());

  // The ledger refuses it, whatever the form offers.
  await choice.evaluate((input) => (input.disabled = false));
  assert.match(await approve(phone), /not accepted/);
  assert.equal((await relay("ask/pay-2")).verdict, "require_approval");
});

test("a passkey contains a session, and is not offered the release", async () => {
  await phone.show("/incident?tenant=acme&session=pay-2");
  await phone
    .getByRole("link", { name: /Contain.*session/ })
    .first()
    .click();
  await phone.getByLabel("Reason").fill("odd transfer");
  await phone.locator("form.sign button").click();
  await signWithPasskey(phone);
  await loaded(phone);
  assert.equal(
    (
      await relay("ask", {
        session: "pay-2",
        agent: "support",
        tool: "get_booking",
        timeout_ms: 30_000,
      })
    ).verdict,
    "deny",
  );
  await phone
    .getByRole("link", { name: /Release/ })
    .first()
    .click();
  await shows(phone, "This console cannot sign");
});

test("a developer confirms her own call, and reads nothing else", async () => {
  const laptop = await shared.visitor();
  await enrol(world, laptop, signingPage, {
    operator: "dana",
    subject: "00u-dana",
    options: "--confirm-only",
  });
  const hold = async (id, subject, tool) => {
    const { index } = await relay("ask", {
      ...{ id, session: id, agent: "support", subject, tool },
      arguments: { draft: id },
      timeout_ms: 30_000,
    });
    return `/confirm?tenant=acme&entry=${index}`;
  };

  await laptop.signIn(
    "00u-dana",
    await hold("own", "00u-dana", "discard_draft"),
  );
  await shows(laptop, "wants to run: discard_draft");
  await laptop.getByRole("link", { name: "Review and sign" }).click();
  await shows(laptop, "Confirm this call");
  await signWithPasskey(laptop);
  await shows(laptop, "Recorded as entry");
  assert.equal((await relay("ask/own?wait_s=60")).verdict, "allow");

  for (const [address, text] of [
    [await hold("other", "00u-omar", "discard_draft"), "is not a call"],
    [await hold("shared", "00u-dana", "transfer"), "needs a second person"],
    ["/approvals?tenant=acme", "Nothing to show"],
    ["/session?tenant=acme&id=own", "Nothing to show"],
  ]) {
    const response = await laptop.goto(address);
    assert.equal(response.status(), 403, address);
    await shows(laptop, text);
  }

  await phone.show("/approvals?tenant=acme&answered=1");
  await shows(phone, "confirmed, own call");
});

test("two people of a group approve with their passkeys, and a lead outside it cannot", async () => {
  const members = [];
  for (const name of ["fay", "fred"]) {
    const page = await shared.visitor(PHONE);
    const subject = `00u-${name}`;
    await enrol(world, page, signingPage, {
      operator: name,
      subject,
      options: "--group finance",
    });
    members.push({ page, subject });
  }
  writeFileSync(
    `${world.root}/finance.cedar`,
    `@id("finance") @containment("require_approval") @approver("2 of finance") @severity("high")
     forbid(principal, action in Action::"intent", resource) when { context.tool == "transfer" };`,
  );
  await world.sh(
    `proofline rules activate finance.cedar --yes --reason finance ${REGISTRARS}`,
  );

  const link = await ask("pay-3", "00u-una");
  await world.message((it) => it.text?.includes("still needs 2 of finance"));
  await phone.show(link);
  await phone.getByLabel("Reason").fill("known supplier");
  await phone.getByLabel("Approve this call").check();
  await phone.getByRole("button", { name: "Sign decision" }).click();
  await shows(phone, "you are not among those");

  for (const [number, { page, subject }] of members.entries()) {
    assert.equal((await relay("ask/pay-3")).verdict, "require_approval");
    await page.signIn(subject, link);
    await shows(page, `still needs ${2 - number} of finance`);
    await inspect(page, `team-group-${number}`);
    assert.match(await approve(page), /as entry \d+/);
  }
  await world.message((it) => it.text?.includes("still needs 1 of finance"));
  assert.equal((await relay("ask/pay-3?wait_s=60")).verdict, "allow");

  await world.sh(`proofline audit --tenant acme --from 0 --out group.audit.zip
    proofline-verify group.audit.zip --policy policy.txt --out-dir group`);
  assert.match(
    world.read("group/tables/approvers.csv"),
    /"fay","00u-fay","finance".*\s+.*"fred","00u-fred","finance"/,
  );
});
