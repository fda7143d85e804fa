// Hands the chosen files to the verifier, and shows its report.

/**
 * @typedef {{ memory: WebAssembly.Memory, slot(number: number, length: number): number, verify(): number, answer(): number }} Verifier
 */
/**
 * @typedef {{ verdict: string, html: string, text: string, report: { exit_code: number, completeness: string } }} Checked
 */

// In the order of the constants in src/lib.rs. The name of the evidence file
// follows.
const SLOTS = ["evidence", "policy", "checkpoint", "proof", "entry", "roots"];
const NAMES = {
  policy: /(\.policy|policy[^.]*\.txt)$/i,
  checkpoint: /checkpoint$/i,
  proof: /\.consistency-proof$/i,
  entry: /\.entry$/i,
  roots: /\.(pem|crt|cer)$/i,
};
const FILE_BYTES_MAX = 2 ** 30;

/** @param {string} id */
const element = (id) =>
  /** @type {HTMLInputElement} */ (document.getElementById(id));
const compiled = WebAssembly.compile(
  Uint8Array.from(atob(element("verifier").textContent), (character) =>
    character.charCodeAt(0),
  ),
);
let newest = 0;

/** @param {(Blob | undefined)[]} files @returns {Promise<Checked>} */
async function verify(files) {
  // A new instance each time, so that one file cannot affect the verdict on the
  // next.
  const verifier = /** @type {Verifier} */ (
    (await WebAssembly.instantiate(await compiled)).exports
  );
  for (const [number, file] of files.entries()) {
    if (!file) continue;
    if (file.size > FILE_BYTES_MAX)
      throw new Error("A file is larger than 1 GiB.");
    const bytes = new Uint8Array(await file.arrayBuffer());
    const at = verifier.slot(number, bytes.length) >>> 0;
    new Uint8Array(verifier.memory.buffer).set(bytes, at);
  }
  const length = verifier.verify();
  /** @type {Checked | { error: string }} */
  const answer = JSON.parse(
    new TextDecoder().decode(
      new Uint8Array(verifier.memory.buffer, verifier.answer() >>> 0, length),
    ),
  );
  if ("error" in answer) throw new Error(answer.error);
  return answer;
}

/** @param {string} text @param {string} [tone] @param {Checked} [checked] */
function show(text, tone, checked) {
  element("verdict").textContent = text;
  element("verdict").className = tone ? `verdict ${tone}` : "";
  element("digest").textContent = "";
  // The verifier escapes every text that comes from the evidence.
  element("report").innerHTML = checked?.html ?? "";
  element("report").hidden = !checked?.html;
  element("text").textContent = checked?.text ?? "";
  element("checks").hidden = !checked;
}

async function check() {
  const run = ++newest;
  const files = SLOTS.map((id) => element(id).files?.[0]);
  const [evidence, policy] = files;
  if (!evidence || !policy) {
    show(`Add the ${evidence ? "policy" : "evidence file"}.`);
    return;
  }
  show("Checking…");
  try {
    const checked = await verify([...files, new Blob([evidence.name])]);
    const digest = new Uint8Array(
      await crypto.subtle.digest("SHA-256", await policy.arrayBuffer()),
    );
    if (run !== newest) return;
    const { exit_code: code, completeness } = checked.report;
    if (completeness === "incomplete")
      show(`${checked.verdict}, but incomplete`, "open", checked);
    else
      show(checked.verdict, { 0: "good", 3: "bad" }[code] ?? "open", checked);
    element("digest").textContent =
      `SHA-256 of the policy: ${Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  } catch (error) {
    if (run === newest)
      show(
        `Not checked. ${error instanceof Error ? error.message : String(error)}`,
        "open",
      );
  }
}

/** @param {DragEvent} event */
function drop(event) {
  event.preventDefault();
  const files = [...(event.dataTransfer?.files ?? [])];
  const aimed =
    files.length === 1 && event.target instanceof Element
      ? event.target.closest("label")?.control?.id
      : undefined;
  const slots = new Map(
    files.map((file) => [
      aimed ??
        Object.entries(NAMES).find(([, name]) => name.test(file.name))?.[0] ??
        "evidence",
      file,
    ]),
  );
  if (slots.size < files.length) {
    newest++;
    show(
      "Not checked. The names do not say which file is which: drop each file on its box.",
      "open",
    );
    return;
  }
  for (const [id, file] of slots) {
    const chosen = new DataTransfer();
    chosen.items.add(file);
    element(id).files = chosen.files;
    element(id).closest("details")?.setAttribute("open", "");
  }
  void check();
}

document.addEventListener("change", () => void check());
document.addEventListener("dragover", (event) => event.preventDefault());
document.addEventListener("drop", drop);
document.addEventListener("reset", () => {
  newest++;
  show("");
});
