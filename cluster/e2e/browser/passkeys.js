// The signing page on a host of its own, and people who have a passkey for it.

import { once } from "node:events";
import { readFileSync, readdirSync } from "node:fs";
import { createServer } from "node:http";
import { extname } from "node:path";
import { REGISTRARS } from "./world.js";

const FILES = `${process.env.PROOFLINE_SOURCES}/client/console/signing`;
const TYPES = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".json": "application/json",
};

/**
 * Serves the page on `localhost`, because an address cannot have passkeys.
 * Origins may be pushed onto `consoles` later.
 * @param {string[]} consoles
 */
export async function serveSigningPage(consoles = []) {
  const server = createServer((request, response) => {
    const name = request.url.slice(1) || "index.html";
    if (!readdirSync(FILES).includes(name))
      return response.writeHead(404).end();
    const body =
      name === "config.json"
        ? JSON.stringify({ consoles })
        : readFileSync(`${FILES}/${name}`);
    return response
      .writeHead(200, { "content-type": TYPES[extname(name)] })
      .end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://localhost:${server.address().port}/`,
    consoles,
    stop: () => server.close().closeAllConnections(),
  };
}

/** Gives a page a device that verifies its owner without a prompt. */
export async function addAuthenticator(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("WebAuthn.enable");
  const options = {
    protocol: "ctap2",
    transport: "internal",
    hasResidentKey: true,
    hasUserVerification: true,
    isUserVerified: true,
  };
  const { authenticatorId } = await session.send(
    "WebAuthn.addVirtualAuthenticator",
    { options },
  );
  /** @param {boolean} isUserVerified */
  return {
    recognises: (isUserVerified) =>
      session.send("WebAuthn.setUserVerified", {
        authenticatorId,
        isUserVerified,
      }),
  };
}

/**
 * Makes a passkey on the page's device, and returns what the page shows for the
 * registrars.
 * @param {{ url: string }} signingPage
 * @param {string} operator
 */
export async function createPasskey(page, signingPage, operator) {
  await page.goto(signingPage.url);
  await page.getByLabel("Operator id").fill(operator);
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Passkey created" }).waitFor();
  const [enrolment, fingerprint] = await page.locator("pre").allInnerTexts();
  return { enrolment, fingerprint };
}

/**
 * Gives a page a device with a passkey, which two registrars enrol. It signs
 * only in that page.
 * @param {{ url: string }} signingPage
 * @param {{ operator: string, subject?: string, tenants?: string[], options?: string }} person
 */
export async function enrol(
  world,
  page,
  signingPage,
  { operator, subject = operator, tenants = ["acme"], options = "" },
) {
  const device = await addAuthenticator(page);
  const { enrolment, fingerprint } = await createPasskey(
    page,
    signingPage,
    operator,
  );
  await world.sh(`proofline access operator register ${operator} --passkey ${enrolment} --fingerprint ${fingerprint} --page ${signingPage.url} \
    --person '${subject}' ${tenants.map((tenant) => `--tenant ${tenant}`).join(" ")} ${options} ${REGISTRARS}`);
  return { ...device, fingerprint };
}

/**
 * Signs what the signing page shows, and waits until the browser has left it.
 */
export async function signWithPasskey(page) {
  const button = page.getByRole("button", { name: "Sign with passkey" });
  await button.waitFor();
  const { origin } = new URL(page.url());
  await Promise.all([
    page.waitForURL((url) => url.origin !== origin),
    button.click(),
  ]);
}
