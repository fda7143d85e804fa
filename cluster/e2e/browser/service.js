// A shared console that has joined a world's ledger, and an identity provider
// for it.

import { spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";
import { loaded, newPage } from "./browser.js";
import { REGISTRARS } from "./world.js";

export const CONSOLE_ID = "spiffe://proofline.local/team-console";
export const CLIENT = {
  id: "proofline-console",
  secret: "a secret of the tests",
};
export const PHONE = {
  viewport: { width: 360, height: 740 },
  isMobile: true,
  hasTouch: true,
};

async function listening(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

export async function freePort() {
  const server = createServer();
  const port = await listening(server);
  await once(server.close(), "close");
  return port;
}

/**
 * Signs in anybody under the name that they type. It is on another site than
 * the consoles.
 */
export async function identityProvider(ports, groupsOf) {
  const server = createServer();
  const issuer = `http://localhost:${await listening(server)}`;
  const provider = new Provider(issuer, {
    clients: [
      {
        client_id: CLIENT.id,
        client_secret: CLIENT.secret,
        redirect_uris: ports.map(
          (port) => `https://127.0.0.1:${port}/callback`,
        ),
      },
    ],
    jwks: {
      keys: [
        generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({
          format: "jwk",
        }),
      ],
    },
    cookies: { keys: [CLIENT.secret] },
    claims: { profile: ["name", "groups"] },
    conformIdTokenClaims: false,
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false } },
    ttl: {
      AccessToken: 60,
      Grant: 3600,
      IdToken: 60,
      Interaction: 600,
      Session: 3600,
    },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, name: `Person ${sub}`, groups: groupsOf(sub) }),
    }),
  });
  const protocol = provider.callback();
  server.on("request", async (request, response) => {
    if (!request.url.startsWith("/interaction/"))
      return protocol(request, response);
    if (request.method === "GET") {
      return response
        .setHeader("content-type", "text/html")
        .end(
          '<form method="post"><input name="username"><button>Sign in</button></form>',
        );
    }
    const accountId = new URLSearchParams(await text(request)).get("username");
    const grant = new provider.Grant({ accountId, clientId: CLIENT.id });
    grant.addOIDCScope("openid profile");
    return provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    });
  });
  return { issuer, stop: () => server.close().closeAllConnections() };
}

/** Gives the console a certificate with the role CONSOLE for all tenants. */
export async function join(world) {
  writeFileSync(
    `${world.root}/clients/team-console.toml`,
    world.read("clients/admin.toml").replaceAll('"admin.', '"team-console.'),
  );
  writeFileSync(`${world.root}/client.secret`, `${CLIENT.secret}\r\n`);
  await world.sh(`
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=team-console -days 90 \
      -CA tls/clients-root.pem -CAkey tls/clients-root.key.pem -keyout clients/team-console.key.pem -out clients/team-console.pem \
      -addext subjectAltName=URI:${CONSOLE_ID} -addext basicConstraints=critical,CA:FALSE -addext extendedKeyUsage=clientAuth
    proofline access role grant ${CONSOLE_ID} console --tenant '*' ${REGISTRARS}`);
}

/** Writes a configuration, and returns the command line that serves it. */
export function configure(
  world,
  {
    port,
    issuer,
    signingPage,
    sessionSeconds = 3600,
    profile = "team-console",
  },
) {
  const file = `${world.root}/console-${port}.toml`;
  writeFileSync(
    file,
    `
    address = "https://127.0.0.1:${port}"
    listen = "127.0.0.1:${port}"
    ${signingPage ? `signing_page = "${signingPage}"` : ""}
    tls = { certificate = "tls/node-1-client.pem", key = "tls/node-1-client.key.pem" }
    group = [
      { name = "leads", tenants = ["acme"], content = true },
      { name = "viewers", tenants = ["acme"] },
      { name = "developers", tenants = ["acme"], confirm_only = true },
      { name = "globex", tenants = ["globex"], content = true },
    ]
    [sign_in]
    issuer = "${issuer}"
    client_id = "${CLIENT.id}"
    client_secret_file = "client.secret"
    session_s = ${sessionSeconds}`,
  );
  return [
    "console",
    "--shared",
    file,
    "--profile",
    `${world.root}/clients/${profile}.toml`,
  ];
}

export async function sharedConsole(world, settings, ...more) {
  const child = spawn("proofline", [...configure(world, settings), ...more], {
    cwd: world.top,
    env: world.env,
    stdio: ["ignore", "inherit", "pipe"],
  });
  const [said] = await once(createInterface(child.stderr), "line");
  child.stderr.pipe(process.stderr);
  const origin = `https://127.0.0.1:${settings.port}`;
  if (!said.includes(origin)) throw new Error(said);
  const visitor = async (options) => {
    const page = await newPage(world.browser, {
      baseURL: origin,
      ignoreHTTPSErrors: true,
      ...options,
    });
    const show = (address) => page.goto(address).then(() => loaded(page));
    const signIn = async (name, address = "/") => {
      await page.goto(address, { waitUntil: "commit" });
      await page.locator("[name=username]").fill(name);
      await page.getByRole("button", { name: "Sign in" }).click();
      return page;
    };
    return Object.assign(page, { show, signIn });
  };
  const open = async (name, address, options) => {
    const page = await (await visitor(options)).signIn(name, address);
    await loaded(page);
    return page;
  };
  return { origin, child, visitor, open };
}
