// Entry point of the data page. Handles the login and the navigation.

import { byId, render } from "../dom.js";
import { call, logIn, logOut } from "./api.js";
import { copyableKey } from "./bytes.js";
import { installGrowth, refreshGrowth } from "./growth.js";
import { resolveSearch, showPrefix } from "./keys.js";
import { showLease, showLeases } from "./leases.js";
import { refreshLoad } from "./load.js";
import { changePlace, goToPlace, place, restorePlace } from "./place.js";
import { showKey } from "./versions.js";
import { installArrowKeys, load } from "./widgets.js";

const POLL_INTERVAL_MS = 10_000;
const PANEL_OF_KIND = { prefix: "size-panel", key: "key-panel", lease: "lease-panel" };

let viewer = null;  // {user, isRoot}
let lastLink = null;
let navigationCount = 0;

function showKeys() {
  ++navigationCount;
  byId("separator").value = place.separator;
  byId("find-text").value = copyableKey(place.prefix ?? "");
  showPrefix(place.prefix, () => {
    if (place.key !== null) return;
    changePlace({ key: place.prefix });
    showKey(place.key);
  });
}

// Handles Back and Forward. Only the panels whose place has changed are read again.
function showRestoredPlace() {
  const previous = { ...place };
  restorePlace(viewer.user);
  const hasChanged = (...fields) =>
    fields.some(field => JSON.stringify(place[field]) !== JSON.stringify(previous[field]));
  if (hasChanged("prefix", "separator", "tree")) showKeys();
  if (hasChanged("key", "versions")) showKey(place.key);
  if (hasChanged("leases")) showLeases(viewer.isRoot);
}

function openPrefix(prefix, key) {
  const isNewKey = key !== place.key;
  goToPlace({ prefix, tree: {}, key, versions: isNewKey ? {} : place.versions });
  showKeys();
  showKey(key);
}

// See link() in widgets.js.
function open(kind, target) {
  if (kind === "lease") {
    showLease(target);
  } else if (kind === "key") {
    goToPlace({ key: target, versions: {} });
    showKey(target);
  } else {
    openPrefix(target, place.key?.startsWith(target) ? place.key : null);
  }
  byId(PANEL_OF_KIND[kind]).focus();
}

// The text may be a key, a prefix or both, so it selects both.
async function search(text) {
  const count = ++navigationCount;
  const prefix = await resolveSearch(text);
  if (count !== navigationCount) return;
  openPrefix(prefix, prefix || null);
  byId(PANEL_OF_KIND.prefix).focus();
}

function refreshKeysAndLeases() {
  showKeys();
  showKey(place.key);
  showLeases(viewer.isRoot);
}

// These calls read only counters, so unlike the scans of keys, they are cheap enough to poll.
async function refreshMeasurements() {
  if (viewer?.isRoot && !document.hidden) await Promise.all([refreshGrowth(), refreshLoad()]);
}

async function poll() {
  await refreshMeasurements();
  setTimeout(poll, POLL_INTERVAL_MS);
}

// `user` is null if authentication is disabled.
function beginSession(user, isRoot) {
  viewer = { user, isRoot };
  restorePlace(user);
  document.body.classList.toggle("limited", !isRoot);
  render(byId("identity"), user ? `Logged in as ${user}` : "Authentication is disabled");
  byId("login").hidden = true;
  byId("logout").hidden = !user;
  byId("data").hidden = false;
  refreshKeysAndLeases();
  poll();
}

// Reloading discards everything that the viewer has read. The page is cleared first, because the
// balancer may not respond.
function endSession(state) {
  if (!viewer) return;
  viewer = null;
  logOut();
  byId("data").hidden = true;
  history.replaceState(state, "");
  location.reload();
}

async function submitLogin(event) {
  event.preventDefault();
  const [user, password] = [byId("user").value, byId("password").value];
  const submit = byId("login").querySelector("button");
  byId("password").value = "";
  submit.disabled = true;
  try {
    beginSession(user, await logIn(user, password));
  } catch (error) {
    render(byId("login-error"), error.message);
  }
  submit.disabled = false;
}

async function start() {
  const { enabled } = await call("auth/status");
  if (!enabled) return beginSession(null, true);
  const { hasExpired, ...state } = history.state ?? {};
  history.replaceState(state, "");
  render(byId("login-error"), hasExpired && "Your login has expired. Log in again to continue.");
  byId("login").hidden = false;
  byId("user").focus();
}

byId("login").addEventListener("submit", submitLogin);
byId("logout").addEventListener("click", () => endSession(null));
document.addEventListener("login-expired",
  () => endSession({ ...history.state, hasExpired: true }));
// The Back button must not restore a login from the browser's page cache.
window.addEventListener("pageshow", event => event.persisted && endSession(history.state));
window.addEventListener("popstate", () => viewer && showRestoredPlace());
document.addEventListener("visibilitychange", refreshMeasurements);
byId("data").addEventListener("click", event => {
  const element = event.target.closest("[data-kind]");
  if (!element) return;
  lastLink = element;
  open(element.dataset.kind, atob(element.dataset.target));
});
byId("data").addEventListener("keydown", event => event.key === "Escape" && lastLink?.focus());
byId("find").addEventListener("submit", event => {
  event.preventDefault();
  search(byId("find-text").value);
});
byId("separator").addEventListener("change", () => {
  goToPlace({ separator: byId("separator").value, tree: {} });
  showKeys();
});
byId("refresh").addEventListener("click", refreshKeysAndLeases);
byId("refresh").addEventListener("click", refreshMeasurements);
byId("load-dimension").addEventListener("change", refreshLoad);
for (const id of ["tree", "versions", "lease-panel"]) installArrowKeys(byId(id));
installGrowth();
load(byId("startup"), start);
