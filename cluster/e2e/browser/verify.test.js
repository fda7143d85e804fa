import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { inspect, launch, newPage, shows } from "./browser.js";

const VECTORS = `${process.env.PROOFLINE_SOURCES}/verifier/vectors`;
const PAGE = `file://${process.env.PROOFLINE_PROGRAMS}/proofline-verify.html`;
const BESIDE = ["policy", "entry", "consistent_with", "consistency_proof"];
let browser, page;
const requests = [];

before(async () => {
  browser = await launch();
  page = await newPage(browser);
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(PAGE);
});
after(() => browser.close());

/** Drops files on the page, and returns what it says then. */
function drop(names) {
  return page.evaluate(
    async (files) => {
      const [dataTransfer, verdict] = [
        new DataTransfer(),
        document.getElementById("verdict"),
      ];
      for (const [name, content] of files)
        dataTransfer.items.add(
          new File(
            [Uint8Array.from(atob(content), (it) => it.charCodeAt(0))],
            name,
          ),
        );
      document.forms[0].reset();
      const said = new Promise((resolve) =>
        new MutationObserver(() => verdict.className && resolve()).observe(
          verdict,
          { childList: true },
        ),
      );
      document.body.dispatchEvent(
        new DragEvent("drop", { dataTransfer, bubbles: true }),
      );
      await said;
      return {
        verdict: verdict.textContent,
        isGreen: verdict.classList.contains("good"),
        text: document.getElementById("text").textContent,
      };
    },
    names.map((name) => [name, readFileSync(`${VECTORS}/${name}`, "base64")]),
  );
}

test("the page says where its digest and the policy must not come from", async () => {
  await shows(
    page,
    "The digest of this page and the policy must not come from the sender of the evidence",
  );
  await inspect(page, "verify-empty");
});

test("every vector gets the verdict and the checks of the native verifier, without a network", async () => {
  const { vectors } = JSON.parse(readFileSync(`${VECTORS}/index.json`));
  assert.ok(vectors.length > 200);
  for (const vector of vectors) {
    const given = BESIDE.filter((name) => vector[name]);
    const options = given.flatMap((name) => [
      `--${name.replace("_", "-")}`,
      vector[name],
    ]);
    const native = spawnSync(
      `${process.env.PROOFLINE_PROGRAMS}/proofline-verify`,
      [vector.file, "--allow-incomplete", ...options],
      { cwd: VECTORS, encoding: "utf8" },
    );
    const shown = await drop([
      vector.file,
      ...given.map((name) => vector[name]),
    ]);
    assert.equal(shown.text, native.stdout, vector.file);
    assert.match(
      shown.verdict,
      { 0: /^Verified/, 3: /^Proven wrong$/, 4: /^Could not be decided$/ }[
        native.status
      ],
      vector.file,
    );
    assert.equal(
      shown.isGreen,
      vector.exit_code === 0 && vector.completeness !== "incomplete",
      vector.file,
    );
  }
  assert.deepEqual(requests, [PAGE]);
});

test("a report and a refusal can be read, and a wrong policy is named", async () => {
  await drop(["entry-dropped.evidence.zip", "two-of-three.policy"]);
  await inspect(page, "verify-refused");
  await page
    .getByLabel("Evidence file")
    .setInputFiles(`${VECTORS}/around-session.evidence.zip`);
  await page.getByRole("heading", { name: "Lineage" }).first().waitFor();
  await inspect(page, "verify-report");
  await page.getByLabel("Policy").setInputFiles(`${VECTORS}/event.entry`);
  await shows(page, "Not checked. The policy cannot be read");
  assert.equal(await page.locator("#report").isVisible(), false);
});
