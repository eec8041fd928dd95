// The panel that lists all balancers of the store, and their shared overrides.

import { badge, byId, html, note, render, renderTable } from "./dom.js";

const POLL_INTERVAL_MS = 2000;
const REQUEST_TIMEOUT_MS = 5000;

function describeState({ shortfall, differences }) {
  if (shortfall) return badge("behind", "critical");
  return differences.length > 0 ? badge("differs", "warning") : badge("current", "healthy");
}

function renderBalancers({ balancers, overrides, local_reason, error }) {
  const problem = error ? `Cannot list the balancers: ${error}`
    : local_reason && `The balancers share no settings: ${local_reason}`;
  byId("balancers-panel").hidden = balancers.length === 0 && !problem;
  byId("balancers").hidden = balancers.length === 0;
  renderTable(byId("balancers"), [
    ["Balancer", b => html("code", {}, b.name)],
    ["Settings", describeState],
    ["Routes", b => b.routes_version > 0 && `version ${b.routes_version}`],
    ["Release", b => b.release],
    ["Details", b => [b.shortfall, ...b.differences].filter(Boolean).map(text => note(text))],
  ], balancers, b => b.name);
  render(byId("overrides"), problem && note(problem), overrides.map(text => note(`Stored: ${text}`)));
}

// The list comes from the store, so it must not delay the panels that describe an outage.
export async function pollBalancers() {
  try {
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const response = await fetch("balancers", { cache: "no-store", signal });
    if (response.ok) renderBalancers(await response.json());
  } catch {
    // The main poll reports a balancer that cannot be reached.
  }
  setTimeout(pollBalancers, POLL_INTERVAL_MS);
}
