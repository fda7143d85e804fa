// The signing page, Chromium's virtual authenticator and a real cluster. The
// tests play the console, honest or not.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect } from "node:http2";
import { after, before, test } from "node:test";
import { inspect, loaded, newPage, panel, shows } from "./browser.js";
import {
  addAuthenticator,
  createPasskey,
  enrol,
  serveSigningPage,
  signWithPasskey,
} from "./passkeys.js";
import { REGISTRARS, World, agent } from "./world.js";

const ARGUMENTS = '{"amount":1250,"currency":"EUR","to":"DE89 3704 0044"}';
const [
  CONTAIN,
  RELEASE,
  RESOLVE_APPROVAL,
  WITHDRAW_APPROVAL,
  OPEN_INCIDENT,
  ADVANCE_INCIDENT,
] = [12, 13, 22, 23, 32, 33];
const [ALLOW, DENY] = [1, 2];
const world = new World();
const console_ = createServer((_, response) => response.end("back"));
let signingPage, home, origin, phone, device;

const varint = (number) =>
  number < 128
    ? [number]
    : [(number % 128) + 128, ...varint(Math.floor(number / 128))];
const base64url = (bytes) => Buffer.from(bytes).toString("base64url");

/**
 * Encodes a message: a number is a varint, a bigint a fixed64, and an object a
 * message.
 */
function encode(fields) {
  const field = ([number, value]) => {
    if (typeof value === "number")
      return [...varint(8 * number), ...varint(value)];
    if (typeof value === "bigint")
      return [
        ...varint(8 * number + 1),
        ...new Uint8Array(BigUint64Array.of(value).buffer),
      ];
    const content =
      typeof value === "string" || Buffer.isBuffer(value)
        ? Buffer.from(value)
        : encode(value);
    return [...varint(8 * number + 2), ...varint(content.length), ...content];
  };
  return Buffer.from(Object.entries(fields).flatMap(field));
}

const suspend = (session, tenant = "acme") => ({
  [CONTAIN]: { 1: { 1: 1, 2: tenant, 3: session }, 2: 1, 3: "odd" },
});
const intent = (tool = "transfer") => ({
  1: 1,
  2: { 1: "airline", 2: tool },
  3: { 1: "bank://accounts/DE89", 2: "crm", 5: 2 },
  5: createHash("sha256").update(ARGUMENTS).digest(),
});
const CALL = {
  agent_id: "support",
  intent: base64url(encode(intent())),
  arguments: base64url(ARGUMENTS),
};

/** Makes a call wait, and returns the fields by which a command names it. */
async function waitingCall(session) {
  const index = Number(await world.transfer(session, { isKept: false }));
  const request = (
    await world.json("approval list --tenant acme")
  ).approvals.find((it) => it.session_id === session);
  return {
    1: "acme",
    2: session,
    3: index,
    4: Buffer.from(request.action_digest, "hex"),
  };
}

const answer = (request, verdict) => ({
  [RESOLVE_APPROVAL]: {
    ...request,
    5: verdict,
    6: BigInt(Date.now() + 3_600_000) * 1_000_000n,
    7: "known supplier",
  },
});

async function visit(page, address) {
  await page.goto("about:blank");
  await page.goto(address);
  await loaded(page);
}

function link(command, more) {
  const request = {
    origin,
    command: base64url(encode(command)),
    return_to: `${home}/signed?view=7`,
    ...more,
  };
  return `${signingPage.url}#${base64url(JSON.stringify(request))}`;
}

async function signed(page, command, more) {
  await visit(page, link(command, more));
  await signWithPasskey(page);
  const { origin, pathname, searchParams } = new URL(page.url());
  assert.deepEqual(
    [origin, pathname, searchParams.get("view")],
    [home, "/signed", "7"],
  );
  return Buffer.from(searchParams.get("signed"), "base64url");
}

/** Calls SubmitCommand. Returns the refusal, or "accepted". */
async function submit(command) {
  const address = /127\.0\.0\.1:\d+/.exec(world.read("clients/admin.toml"))[0];
  const [ca, cert, key] = [
    "tls/clients-root.pem",
    "clients/admin.pem",
    "clients/admin.key.pem",
  ].map(world.read);
  const session = connect(`https://${address}`, { ca, cert, key });
  const call = session.request({
    ":method": "POST",
    ":path": "/proofline.v1.Control/SubmitCommand",
    "content-type": "application/grpc",
    te: "trailers",
  });
  const [request, frame, headers] = [
    encode({ 1: command }),
    Buffer.alloc(5),
    {},
  ];
  frame.writeUInt32BE(request.length, 1);
  ["response", "trailers"].forEach((name) =>
    call.on(name, (more) => Object.assign(headers, more)),
  );
  await once(call.end(Buffer.concat([frame, request])).resume(), "close");
  session.close();
  return headers["grpc-status"] === "0"
    ? "accepted"
    : decodeURIComponent(headers["grpc-message"]);
}

async function person(details) {
  const page = await newPage(world.browser);
  return { page, ...(await enrol(world, page, signingPage, details)) };
}

async function refusal(command, more) {
  await visit(phone, link(command, more));
  assert.equal(await phone.getByRole("button").count(), 0);
  return phone.getByRole("alert").innerText();
}

before(async () => {
  await world.start(1);
  await world.govern();
  await once(console_.listen(0, "127.0.0.1"), "listening");
  home = `http://127.0.0.1:${console_.address().port}`;
  signingPage = await serveSigningPage([home, "https://console.example.com"]);
  origin = (await world.entries())[0].genesis.origin;
  ({ page: phone, ...device } = await person({
    operator: "omar",
    subject: "Omar",
  }));
});
after(async () => {
  signingPage?.stop();
  console_.close().closeAllConnections();
  await world.stop();
});

test("a passkey approves a call, the agent continues, and the evidence names the approver", async () => {
  const approve = answer(await waitingCall("pay-1"), ALLOW);
  await visit(phone, link(approve, { call: CALL }));
  await shows(phone, "Approve this call");
  assert.match(
    await panel(phone, "Arguments").innerText(),
    /amount\s+1250\s+currency\s+EUR\s+to\s+DE89 3704 0044/,
  );
  assert.match(
    await phone.locator("main").innerText(),
    /support[^]*transfer[^]*bank:\/\/accounts\/DE89[^]*pay-1[^]*known supplier/,
  );
  await inspect(phone, "signing-approval");

  const command = await signed(phone, approve, { call: CALL });
  assert.equal(await submit(command), "accepted");
  const again = await world.transfer("pay-1", { isKept: false });
  assert.equal((await world.entries())[again].decision.verdict, "allow");
  const { data } = await world.message((it) => it.type === "passkey.signed");
  assert.match(
    data.text,
    /^omar used a passkey to approve the call in entry \d+ of session pay-1\./,
  );

  await submit(command);
  assert.equal(
    (await world.entries()).filter((it) => it.command?.signatures[0].passkey)
      .length,
    1,
    "a replay adds nothing",
  );

  await world.sh(
    "proofline evidence export --session pay-1 --tenant acme --reason test --out pay-1.evidence.zip",
  );
  await world.sh(
    "proofline-verify pay-1.evidence.zip --policy policy.txt --report pay-1.html",
  );
  assert.match(
    world.read("pay-1.html"),
    /granted in pay-1 signed by omar with a passkey/,
  );
});

test("a passkey signs each of its other commands, whichever s the device chose", async () => {
  const [denied, withdrawn] = [
    await waitingCall("pay-2"),
    await waitingCall("pay-3"),
  ];
  const withoutArguments = { call: { ...CALL, arguments: undefined } };
  const commands = [
    [answer(denied, DENY), withoutArguments],
    [answer(withdrawn, ALLOW), { call: CALL }],
    [
      { [WITHDRAW_APPROVAL]: { ...withdrawn, 5: "too hasty" } },
      withoutArguments,
    ],
    ...Array.from({ length: 8 }, (_, number) => [suspend(`odd-${number}`)]),
    [
      {
        [OPEN_INCIDENT]: {
          1: "acme",
          2: "i-1",
          3: "Odd transfers",
          4: 4,
          5: Buffer.of(1, 2),
        },
      },
    ],
    [{ [ADVANCE_INCIDENT]: { 1: "acme", 2: "i-1", 3: 2, 5: "all stopped" } }],
  ];
  for (const [command, more] of commands)
    assert.equal(await submit(await signed(phone, command, more)), "accepted");
});

test("the ledger refuses another tenant, one's own call, and a revoked passkey", async () => {
  assert.match(
    await submit(await signed(phone, suspend("s", "globex"))),
    /does not have the role/,
  );
  const [first, second] = [
    await person({ operator: "dana", subject: "Dana" }),
    await person({ operator: "dana", subject: "Dana" }),
  ];
  const own = answer(await waitingCall("pay-4"), ALLOW);
  assert.match(
    await submit(await signed(first.page, own, { call: CALL })),
    /somebody else must/,
  );
  assert.match(
    await world.sh("proofline access operator list"),
    new RegExp(`dana +passkey for acme +Dana +${first.fingerprint}`),
  );
  assert.match(
    await world.sh("proofline access list"),
    /dana .* passkey for acme, passkey for acme/,
  );

  await world.sh(
    `proofline access operator revoke dana --passkey ${first.fingerprint} --reason lost ${REGISTRARS}`,
  );
  assert.match(
    await submit(await signed(first.page, suspend("dana-1"))),
    /not an operator registered with this key/,
  );
  assert.equal(
    await submit(await signed(second.page, suspend("dana-1"))),
    "accepted",
  );
  await world.sh(`proofline access remove dana --reason left ${REGISTRARS}`);
  assert.match(
    await submit(await signed(second.page, suspend("dana-2"))),
    /not an operator registered with this key/,
  );
});

test("a copy of the page at another origin cannot sign", async () => {
  const copy = await serveSigningPage([home]);
  try {
    await visit(
      phone,
      link(suspend("copied")).replace(signingPage.url, copy.url),
    );
    await signWithPasskey(phone);
    assert.match(
      await submit(
        Buffer.from(
          new URL(phone.url()).searchParams.get("signed"),
          "base64url",
        ),
      ),
      /signature is not valid/,
    );
  } finally {
    copy.stop();
  }
});

test("an address is enrolled as its pseudonym, so its owner cannot approve their own call", async () => {
  const { page } = await person({
    operator: "ines",
    subject: "ines@acme.example",
  });
  const event = agent("pay-5", { person: "ines@acme.example" }).asks(
    "transfer",
    "bank://accounts/DE89",
  );
  event.action_intent.action_digest = intent()[5].toString("hex");
  const index = Number(await world.append([event]));
  const entries = await world.entries();
  assert.doesNotMatch(JSON.stringify(entries), /ines@/);
  const request = {
    1: "acme",
    2: "pay-5",
    3: index,
    4: Buffer.from(entries[index].decision.action_digest, "hex"),
  };
  assert.match(
    await submit(await signed(page, answer(request, ALLOW), { call: CALL })),
    /somebody else must/,
  );
});

test("the page refuses what it cannot show in full, or what does not match the command", async () => {
  const approve = answer(await waitingCall("pay-6"), ALLOW);
  for (const [command, more, why] of [
    [
      approve,
      { call: { ...CALL, intent: base64url(encode(intent("get_balance"))) } },
      /not the one that the command answers/,
    ],
    [
      approve,
      { call: { ...CALL, agent_id: "harmless" } },
      /not the one that the command answers/,
    ],
    [
      approve,
      { call: { ...CALL, arguments: base64url('{"amount":1}') } },
      /not those of the call/,
    ],
    [
      approve,
      { call: { ...CALL, arguments: undefined } },
      /missing or incomplete/,
    ],
    [approve, {}, /lacks "agent_id"/],
    [{ [RELEASE]: { 1: 1, 2: "fine" } }, {}, /cannot show field 13/],
    [
      { [CONTAIN]: { 1: { 1: 6, 2: "*" }, 2: 6, 3: "all" } },
      {},
      /one named tenant/,
    ],
    [
      { [CONTAIN]: { ...suspend("s")[CONTAIN], 9: "hidden" } },
      {},
      /cannot show field 9/,
    ],
    [
      { [CONTAIN]: { ...suspend("s")[CONTAIN], 2: 99 } },
      {},
      /cannot show the value 99/,
    ],
    [
      {
        [CONTAIN]: Buffer.concat([
          encode(suspend("shown")[CONTAIN]),
          encode({ 1: { 3: "meant" } }),
        ]),
      },
      {},
      /repeats field 1/,
    ],
    [{ ...suspend("s"), ...approve }, { call: CALL }, /exactly one command/],
    [
      suspend("s"),
      { return_to: "https://evil.example/" },
      /not a console of this page/,
    ],
    [
      suspend("s"),
      { return_to: `blob:${home}/1` },
      /not a console of this page/,
    ],
  ]) {
    assert.match(await refusal(command, more), why);
  }
  await inspect(phone, "signing-refusal");
  await visit(phone, link(suspend("s")).slice(0, -20));
  await shows(phone, "The link is damaged or cut off.");
});

test("the page refuses to work in a window that a console controls", async () => {
  await phone.goto(home);
  const [popup] = await Promise.all([
    phone.waitForEvent("popup"),
    phone.evaluate((address) => void window.open(address), link(suspend("s"))),
  ]);
  await shows(popup, "Another page controls this window");
  await popup.close();
  await phone.setContent(
    `<iframe src="${link(suspend("s"))}" allow="publickey-credentials-get *"></iframe>`,
  );
  await shows(
    phone.frameLocator("iframe"),
    "Another page controls this window",
  );
});

test("the page verifies the links of proofline-views, and shows hostile text as text", async () => {
  const links = JSON.parse(readFileSync("signing-links.json", "utf8"));
  for (const fragment of [links.sha256, links.keyed]) {
    await visit(phone, signingPage.url + fragment);
    await shows(
      phone,
      "This call and its arguments match the digest in the command.",
    );
  }
  assert.match(
    await panel(phone, "Arguments").innerText(),
    /echo "<img src=x onerror=alert\(1\)>"\nU\+202Erm -rf/,
  );
  assert.equal(await phone.locator("main img").count(), 0);
  await shows(phone, "may let this approval also cover later calls");
  await inspect(phone, "signing-hostile");
});

test("the page's BLAKE3 is the ledger's, at the edges of blocks and chunks", async () => {
  await visit(phone, signingPage.url);
  for (const length of [1, 64, 65, 1024, 1025, 2048, 3073, 8192]) {
    const commitment = JSON.parse(
      await world.sh(
        `yes abcdefg | head -c ${length} >content; rm -f kept; proofline payload commit content --name n --keep kept`,
      ),
    );
    const salt = [...Buffer.from(JSON.parse(world.read("kept")).salt, "hex")];
    const hash = async ([salt, text]) => [
      ...(await import("/blake3.js")).keyedHash(
        Uint8Array.from(salt),
        new TextEncoder().encode(text),
      ),
    ];
    assert.equal(
      Buffer.from(
        await phone.evaluate(hash, [salt, world.read("content")]),
      ).toString("hex"),
      commitment.digest,
      `${length} bytes`,
    );
  }
});

test("a device that does not recognise its owner signs nothing, and the keyboard is enough to try again", async () => {
  await visit(phone, link(suspend("by-keyboard")));
  await device.recognises(false);
  await phone.keyboard.press("Tab");
  await phone.keyboard.press("Enter");
  await shows(phone, "No passkey was used");
  await inspect(phone, "signing-containment");
  await device.recognises(true);
  await Promise.all([
    phone.waitForURL(/signed=/),
    phone.keyboard.press("Enter"),
  ]);
});

test("the registrars' command refuses an enrolment of another person, page or fingerprint", async () => {
  const page = await newPage(world.browser);
  await addAuthenticator(page);
  await visit(page, signingPage.url);
  await inspect(page, "signing-enrol");
  const { enrolment, fingerprint } = await createPasskey(
    page,
    signingPage,
    "noor",
  );
  await inspect(page, "signing-enrolled");
  const good = `access operator register noor --passkey ${enrolment} --fingerprint ${fingerprint} --page ${signingPage.url} --tenant acme --person Noor ${REGISTRARS}`;
  for (const [right, wrong, why] of [
    ["register noor", "register omar", /made for operator "noor"/],
    [fingerprint, device.fingerprint, /may have been replaced/],
    [signingPage.url, "https://sign.example.com", /the host of that page/],
    [" --person Noor", "", /needs --person/],
    ["--tenant acme", "--tenant *", /named tenants/],
    ["--tenant acme", "--tenant acme --role registrar", /cannot be used with/],
    [enrolment, enrolment.slice(0, -9), /this is no enrolment/],
  ]) {
    const { status, stderr } = spawnSync(
      "proofline",
      good.replace(right, wrong).split(" "),
      { cwd: world.root, env: world.env, encoding: "utf8" },
    );
    assert.match(stderr, why);
    assert.notEqual(status, 0);
  }
});

test("a passkey signs in the next log, and an audit pack over both logs verifies", async () => {
  await world.sh(`proofline cluster logs end --reason yearly ${REGISTRARS}`);
  origin = (await world.json("cluster status")).status.origin;
  assert.notEqual(origin, (await world.entries())[0].genesis.origin);
  assert.equal(
    await submit(
      await signed(phone, answer(await waitingCall("pay-7"), ALLOW), {
        call: CALL,
      }),
    ),
    "accepted",
  );
  await world.sh(`proofline audit --tenant acme --from 0 --out both.audit.zip
    proofline cluster trust-policy --out both.policy
    proofline-verify both.audit.zip --policy both.policy --report both.html`);
  assert.match(world.read("both.html"), /omar/);
});

test("enrolment works with a password manager's objects, and names what it cannot use", async () => {
  /** @param {string} fault */
  const imitate = (fault) => {
    const { credentials } = navigator;
    const [create, get] = [
      credentials.create.bind(credentials),
      credentials.get.bind(credentials),
    ];

    credentials.create = async (options) => {
      if (fault === "RS256")
        options.publicKey.pubKeyCredParams =
          options.publicKey.pubKeyCredParams.filter(({ alg }) => alg === -257);
      const { rawId, response } = await create(options);
      return {
        rawId,
        response: { attestationObject: response.attestationObject },
      };
    };
    credentials.get = async (options) => {
      const { rawId, response } = await get(options);
      const { authenticatorData, clientDataJSON, signature, userHandle } =
        response;
      if (fault === "signature") new Uint8Array(authenticatorData)[0] ^= 1;
      return {
        rawId,
        response: { authenticatorData, clientDataJSON, signature, userHandle },
      };
    };
  };

  for (const [fault, said] of [
    ["", "Passkey created"],
    ["RS256", "made a passkey with RS256"],
    ["signature", "trial signature is not valid"],
  ]) {
    const page = await newPage(world.browser);
    await addAuthenticator(page);
    await page.addInitScript(imitate, fault);
    await visit(page, signingPage.url);
    await page.getByLabel("Operator id").fill("noor");
    await page.keyboard.press("Enter");
    await shows(page, said);
  }
});
