// A cluster with mutual TLS, receivers for its outlets, and people who have
// roles for one tenant only.

import { execFile, spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { PATIENCE_MS, indexed, launch, loaded, newPage } from "./browser.js";

export const PASSPHRASE = "correct horse battery";
export const ISSUER = "https://idp.acme.example";
const ALICE = "--signer alice=keys/alice.key.pem";
export const REGISTRARS = `${ALICE} --signer bob=keys/bob.key.pem`;
const RULES = `
@id("foreign-read") @containment("revoke_session") @severity("critical") @description("A record of another customer is read")
forbid(principal, action in Action::"intent", resource) when { context.tool == "read_other_booking" };
@id("refunds") @containment("alert") @severity("high") @description("A refund without a cancelled booking")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };
@id("transfers") @containment("require_approval") @severity("medium") @description("Money leaves for a new account")
forbid(principal, action in Action::"intent", resource) when { context.tool == "transfer" };
@id("discards") @containment("require_approval") @approver("initiator") @severity("low") @description("A draft is lost")
forbid(principal, action in Action::"intent", resource) when { context.tool == "discard_draft" };
`;

/** Makes the events of one session. */
export function agent(
  session,
  { parent = "", name = "support", person = "Dana", issuer = ISSUER } = {},
) {
  const event = (body) => ({
    event_id: randomBytes(16).toString("hex"),
    session: { session_id: session, parent_session_id: parent },
    attribution: {
      initiator: { kind: "human", issuer, subject: person },
      agent: { agent_id: name },
      credential: { credential_id: `tok-${parent || session}`, issuer },
      purpose_id: "bookings",
    },
    ...body,
  });
  const asks = (tool, uri = "crm://bookings/7", classification = "internal") =>
    event({
      action_intent: {
        verb: "tool_call",
        tool: { name: tool, server_id: "airline" },
        resources: [{ uri, system: "crm", classification }],
      },
    });
  // Whatever the verdict is.
  const does = (...call) => {
    const intent = asks(...call);
    return [
      intent,
      event({
        action_outcome: {
          intent_event_id: intent.event_id,
          status: "succeeded",
        },
      }),
    ];
  };
  return { event, asks, does };
}

export class World {
  top = mkdtempSync(`${tmpdir()}/proofline-browser-`);
  root = `${this.top}/cluster`;
  env = {
    PATH: `${this.top}:${process.env.PROOFLINE_PROGRAMS}:${process.env.PATH}`,
    HOME: this.top,
    XDG_RUNTIME_DIR: this.top,
    SSL_CERT_FILE: `${this.root}/tls/clients-root.pem`,
    PROOFLINE_PROFILE: `${this.root}/clients/admin.toml`,
  };
  messages = [];
  #arrivals = new EventEmitter();
  #consoles = [];

  async start(nodes = 3) {
    mkdirSync(this.root);
    writeFileSync(
      `${this.top}/xdg-open`,
      '#!/bin/sh\necho "browser got: $*" >&2\n',
      { mode: 0o755 },
    );
    await this.sh(`proofline-cluster up --dir "$PWD" --nodes ${nodes}`);
    this.browser = await launch();
    await Promise.all([
      this.#person("rita"),
      this.#person("sam"),
      this.collector("acme"),
    ]);
  }

  async stop() {
    await this.browser?.close();
    this.#consoles.forEach((it) => it.kill());
    this.receiver?.close().closeAllConnections();
    await this.sh('proofline-cluster down --dir "$PWD"');
    rmSync(this.top, { recursive: true, maxRetries: 5 });
  }

  async sh(script, input, shell = "bash") {
    const running = promisify(execFile)(shell, ["-ec", script], {
      cwd: this.root,
      env: this.env,
      maxBuffer: 2 ** 28,
    });
    running.child.stdin.end(input);
    return (await running).stdout;
  }

  json = async (command, input) =>
    JSON.parse(await this.sh(`proofline --output json ${command}`, input));
  read = (file) => readFileSync(`${this.root}/${file}`, "utf8");

  #person(name) {
    const id = `spiffe://proofline.local/${name}`;
    const own = `\n[operator]\nid = "${name}"\nkey = "../keys/${name}.locked.pem"\n`;
    writeFileSync(
      `${this.root}/clients/${name}.toml`,
      this.read("clients/admin.toml").replaceAll('"admin.', `"${name}.`) + own,
    );
    return this.sh(`
      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -days 90 \
        -CA tls/clients-root.pem -CAkey tls/clients-root.key.pem -keyout clients/${name}.key.pem -out clients/${name}.pem \
        -addext subjectAltName=URI:${id} -addext basicConstraints=critical,CA:FALSE -addext extendedKeyUsage=clientAuth
      cp keys/${name}.key.pem keys/${name}.locked.pem
      PROOFLINE_PASSPHRASE='${PASSPHRASE}' proofline access keys lock keys/${name}.locked.pem
      for role in responder auditor; do proofline access role grant ${id} $role --tenant acme ${ALICE}; done`);
  }

  collector(tenant) {
    return this.sh(`proofline access keys generate ${tenant}.key.pem
      proofline access collector register ${tenant}-gateway --key ${tenant}.key.pem --spiffe-id spiffe://proofline.local/admin \
        --tenant ${tenant} --vantage gateway-observed ${ALICE}`);
  }

  /**
   * Puts rules in force, and registers an agent, an identity provider, a pager,
   * and a gateway that refuses every message.
   */
  async govern() {
    this.receiver = createServer(
      {
        cert: this.read("tls/node-1-client.pem"),
        key: this.read("tls/node-1-client.key.pem"),
      },
      async (request, response) => {
        const body = await text(request);
        this.messages.push({
          to: request.url,
          ...JSON.parse(
            request.url === "/idp"
              ? Buffer.from(body.split(".")[1], "base64url")
              : body,
          ),
        });
        response.writeHead(request.url === "/gateway" ? 410 : 202).end();
        this.#arrivals.emit("message");
      },
    );
    await once(this.receiver.listen(0, "127.0.0.1"), "listening");
    writeFileSync(`${this.root}/rules.cedar`, RULES);
    const outlet = (kind, id) =>
      `cluster outlet register ${kind} ${id} --tenant acme --endpoint https://127.0.0.1:${this.receiver.address().port}/${id}`;
    const commands = [
      "rules simulate rules.cedar --out simulation.json; proofline rules activate rules.cedar --simulation simulation.json --reason drill",
      `${outlet("stream", "idp")} --key-id ssf --audience ${ISSUER} --issuer ${/issuer = (.*)/.exec(this.read("node-1.toml"))[1]}`,
      `${outlet("webhook", "pager")} --key-id hook --approvals --findings-from high`,
      `${outlet("webhook", "gateway")} --key-id hook`,
      "agent register support --tenant acme --business-owner 'Customer care' --technical-owner Platform --revocation-path https://idp.acme.example/apps/support",
      "agent purpose declare bookings --tenant acme --tool get_booking --tool get_customer --tool cancel_booking --resource 'crm://*'",
    ];
    await Promise.all(
      commands.map((command) => this.sh(`proofline ${command} ${REGISTRARS}`)),
    );
  }

  async message(isIt) {
    while (!this.messages.some(isIt))
      await once(this.#arrivals, "message", {
        signal: AbortSignal.timeout(PATIENCE_MS),
      });
    return this.messages.find(isIt);
  }

  /** Returns the index of the first event. */
  async append(events, tenant = "acme") {
    const lines = events
      .flat()
      .map((event) => JSON.stringify(event))
      .join("\n");
    return (
      await this.json(
        `event append - --collector ${tenant}-gateway --key ${tenant}.key.pem --tenant ${tenant} --vantage gateway-observed`,
        lines,
      )
    ).summary.first_index;
  }

  /** Asks for a transfer, which needs an approval. */
  async transfer(session, { isKept }) {
    const [intent, content] = [
      agent(session).asks("transfer", "bank://accounts/DE89"),
      '{"amount":1250,"currency":"EUR","to":"DE89 3704 0044"}',
    ];
    intent.action_intent.action_digest = createHash("sha256")
      .update(content)
      .digest("hex");
    if (!isKept) return this.append([intent]);
    writeFileSync(`${this.root}/arguments.json`, content);
    intent.payloads = [
      JSON.parse(
        await this.sh(
          `proofline payload commit arguments.json --name gen_ai.tool.call.arguments --keep ${session}.jsonl`,
        ),
      ),
    ];
    const index = await this.append([intent]);
    await this.sh(
      `proofline payload put ${session}.jsonl --index ${index} --collector acme-gateway`,
    );
    return index;
  }

  /** Every entry of the log, once all are published. */
  async entries() {
    return (await this.sh("proofline log tail --once --from 0 --output json"))
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line).core);
  }

  /** Starts a person's console as the user service does. */
  async console(name, ...more) {
    const profile = `${this.root}/clients/${name}.toml`;
    // The console must not use a passphrase from its environment.
    const options = {
      cwd: this.root,
      env: { ...this.env, PROOFLINE_PASSPHRASE: PASSPHRASE },
      stdio: ["ignore", "inherit", "pipe"],
    };
    const child = spawn(
      "proofline",
      ["console", "--no-browser", "--port", "0", "--profile", profile, ...more],
      options,
    );
    this.#consoles.push(child);
    const [said] = await once(createInterface(child.stderr), "line");
    child.stderr.pipe(process.stderr);
    const url = new URL(said.split("listens on ").at(-1));
    // What the menu entry runs. Returns what it hands to the browser.
    const menu = async () =>
      /browser got: (.*)/.exec(
        await this.sh(
          `proofline console --port ${url.port} --profile ${profile} 2>&1`,
        ),
      )[1];
    const visitor = async (settings) => {
      const page = await newPage(this.browser, {
        baseURL: url.origin,
        ...settings,
      });
      // Tests run side by side, so they do not take the fixed port.
      const show = (address) =>
        page
          .goto(address.replace("http://127.0.0.1:7470", ""))
          .then(() => loaded(page))
          .then(() => indexed(page));
      return Object.assign(page, { show });
    };
    const open = async () => {
      const page = await visitor();
      await page.goto(`file://${await menu()}`, { waitUntil: "commit" });
      await loaded(page);
      return page;
    };
    return { url, child, menu, visitor, open };
  }
}
