// Merges the console's updates into the page, and keeps what the person is
// reading where it is.

const root = document.documentElement;
const address = document.body.dataset["updates"];
const pause = /** @type {HTMLInputElement | null} */ (
  document.getElementById("pause")
);
const READABLE =
  "main :is(h1, h2, p, tr, li, dd, pre, summary, label, button, .button), footer > *";

/** @type {EventSource | undefined} */
let source;
/** The newest page, until it is merged. @type {string | undefined} */
let pending;
let isPressed = false;

/**
 * Two nodes with the same key are versions of each other.
 * @param {Node} node
 */
function key(node) {
  return node instanceof Element
    ? `${node.nodeName} ${node.getAttribute("data-key") ?? node.classList[0] ?? ""}`
    : node.nodeName;
}

/**
 * Changes `old` to look like `next`, and keeps every node that both have.
 * @param {Node} old
 * @param {Node} next
 * @param {Element} [read]
 */
function merge(old, next, read) {
  // What the person has typed, and the command that a form signs, stay as they
  // are.
  if (old.isEqualNode(next) || old instanceof HTMLFormElement) return;
  if (!(old instanceof Element && next instanceof Element)) {
    old.nodeValue = next.nodeValue;
    return;
  }
  for (const name of new Set([
    ...old.getAttributeNames(),
    ...next.getAttributeNames(),
  ])) {
    const value = next.getAttribute(name);
    if (name === "open" || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  const unmatched = Map.groupBy(old.childNodes, key);
  const pairs = [...next.childNodes].map((child) => ({
    child,
    twin: unmatched.get(key(child))?.shift(),
  }));
  // A row that falls off its list stays as long as the person reads it.
  const stays = [...unmatched.values()].flat().filter((node) => {
    if (node.nodeName !== "TR" || !node.contains(read ?? null)) node.remove();
    return node.isConnected;
  });
  let place = old.firstChild;
  for (const { child, twin } of pairs) {
    if (twin && place && stays.includes(place)) place = place.nextSibling;
    if (twin === place) place = place.nextSibling;
    else old.insertBefore(twin ?? child, place);
    if (twin) merge(twin, child, read);
  }
}

/**
 * The element under the pointer, else the one with the focus, else the first
 * that the window shows.
 */
function beingRead() {
  const candidates = [
    [...document.querySelectorAll(":hover")].at(-1),
    document.activeElement,
  ].map((it) => it?.closest(READABLE));
  return (
    [
      ...candidates,
      ...(scrollY > 0 ? document.querySelectorAll(READABLE) : []),
    ].find((it) => {
      const box = it?.getBoundingClientRect();
      return box && box.bottom > 0 && box.top < innerHeight;
    }) ?? undefined
  );
}

/**
 * Fixes the columns, so that a longer text in a new row does not shift them.
 */
function holdColumns() {
  const tables = [...document.querySelectorAll("table")].filter(
    (table) => table.offsetWidth > 0 && table.getAnimations().length === 0,
  );
  for (const table of tables) {
    const widths = [...table.querySelectorAll("th")].map((cell) => ({
      cell,
      share:
        cell.getBoundingClientRect().width /
        table.getBoundingClientRect().width,
    }));
    // An animation sets a style without an attribute, which the next merge
    // would remove.
    for (const { cell, share } of widths)
      cell.animate({ width: `${String(100 * share)}%` }, { fill: "forwards" });
    table.animate({ tableLayout: "fixed" }, { fill: "forwards" });
  }
}

function update() {
  if (pending === undefined || pause?.checked || isPressed) return;
  const next = new DOMParser().parseFromString(pending, "text/html");
  pending = undefined;
  next.querySelector("noscript")?.remove();
  if (document.querySelector("main")?.ariaBusy === "false") holdColumns();
  const read = beingRead();
  const top = read?.getBoundingClientRect().top ?? 0;
  document.title = next.title;
  merge(document.body, next.body, read);
  if (!read?.isConnected) return;
  read.closest(".body")?.scrollBy(0, read.getBoundingClientRect().top - top);
  const moved = read.getBoundingClientRect().top - top;
  // A short page needs room to scroll into.
  if (moved > 0)
    root.style.minHeight = `${String(scrollY + moved + innerHeight)}px`;
  scrollBy(0, moved);
}

/**
 * Only a visible page listens: browsers allow six connections to one address.
 */
function connect() {
  source?.close();
  if (!address || document.hidden) return;
  source = new EventSource(address);
  source.addEventListener("error", () => root.classList.add("offline"));
  source.addEventListener(
    "message",
    (/** @type {MessageEvent<string>} */ event) => {
      root.classList.remove("offline");
      pending = String(JSON.parse(event.data));
      update();
    },
  );
}

root.classList.add("scripted");
pause?.addEventListener("change", update);
document.addEventListener("visibilitychange", connect);
// Nothing changes between pressing a button and releasing it.
document.addEventListener(
  "pointerdown",
  (event) => (isPressed = event.button === 0),
);
for (const name of /** @type {const} */ ([
  "pointerup",
  "pointercancel",
  "pointermove",
])) {
  document.addEventListener(name, (event) => {
    isPressed &&= event.buttons !== 0;
    setTimeout(update);
  });
}
// Without a clipboard the link is followed, and the address bar has it.
document.addEventListener("click", (event) => {
  const link =
    event.target instanceof Element ? event.target.closest("a.share") : null;
  if (!(link instanceof HTMLAnchorElement) || !isSecureContext) return;
  event.preventDefault();
  navigator.clipboard.writeText(link.href).then(
    () => (link.textContent = "Link copied"),
    () => location.assign(link.href),
  );
});
// On a narrow screen the menu scrolls sideways.
const current = document.querySelector(".side [aria-current]");
current?.parentElement?.scrollBy(
  current.getBoundingClientRect().left - innerWidth / 3,
  0,
);
addEventListener("resize", () =>
  document.getAnimations().forEach((held) => held.cancel()),
);
connect();

// A second click would sign again, and show that error instead of the result.
/** @type {EventTarget | null} */
let submitted = null;
addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement && form.matches(".sign"))) return;
  if (form === submitted) event.preventDefault();
  submitted = form;
});
addEventListener("pageshow", () => (submitted = null));
