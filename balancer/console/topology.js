// The picture of the cluster. Calls flow from the balancer on the left to one row per backend. The
// arcs on the right connect the leader to the other members.

import { badge, byId, html, note, render, strong, svg } from "./dom.js";
import {
  backendTone, displayState, formatCount, formatPercent, formatRate, pluralize,
} from "./format.js";

const MAX_FLOW_WIDTH = 0.7;  // In rows.

// Drained and ejected members receive no calls but still replicate.
const isReplicating = backend => ["ready", "draining", "ejected"].includes(backend.state);

// Returns a drawing that is one unit wide and has one unit of height per row.
function links(className, rowCount, paths) {
  const viewBox = `0 -0.5 1 ${rowCount}`;
  return svg("svg",
    { class: className, viewBox, preserveAspectRatio: "none", "aria-hidden": true }, paths);
}

function describeProgress(backend, state) {
  if (state.generic) return backend.reason || `${formatRate(backend.calls_per_second)} calls/s`;
  if (backend.role === "non-member" || !backend.applied_slot) return backend.reason;
  const slot = html("span", { class: "slot" }, ` · slot ${formatCount(backend.applied_slot)}`);
  if (backend.leader) return [`ballot ${state.leader_ballot_round}`, slot];
  if (backend.lag_slots > 0) return [`${pluralize(backend.lag_slots, "slot")} behind`, slot];
  if (!isReplicating(backend)) return backend.reason;
  return [state.leader ? "in sync" : "no leader", slot];
}

function toneOf(backend, state) {
  return backend.state === "ready" ? backendTone(state, backend.name) : backend.state;
}

function node(backend, share, state) {
  return html("div", { class: `node ${toneOf(backend, state)}`, title: backend.address },
    html("div", { class: "share" }, strong(formatPercent(share)), note("of calls")),
    html("div", { class: "details" },
      html("div", { class: "title" },
        strong(backend.name),
        backend.leader && badge("leader", "info"),
        !state.generic && backend.role !== "voter" && badge(backend.role, "unknown"),
        badge(displayState(state, backend))),
      note(describeProgress(backend, state))));
}

// The bands start side by side at the balancer, as in a Sankey diagram.
function flows(state, shares) {
  const totalWidth = shares.some(share => share > 0) ? MAX_FLOW_WIDTH : 0;
  let nextStart = (shares.length - 1 - totalWidth) / 2;
  return links("flows", shares.length, state.backends.map((backend, row) => {
    const width = shares[row] * MAX_FLOW_WIDTH;
    const start = nextStart;
    const end = row - width / 2;
    nextStart += width;
    const top = `M0 ${start} C0.5 ${start} 0.5 ${end} 1 ${end}`;
    const bottom = `v${width} C0.5 ${end + width} 0.5 ${nextStart} 0 ${nextStart}`;
    return svg("path", width > 0
      ? { d: `${top} ${bottom}`, class: `band ${toneOf(backend, state)}` }
      : { d: top, class: "unknown inactive" });
  }));
}

function replicationArcs(backends) {
  const leaderRow = backends.findIndex(backend => backend.leader);
  return links("replication", backends.length, backends.map((backend, row) => {
    if (leaderRow < 0 || row === leaderRow || backend.role === "non-member") return null;
    const bulge = 0.4 + 0.9 * Math.abs(row - leaderRow) / backends.length;
    return svg("path", {
      d: `M0 ${leaderRow} C${bulge} ${leaderRow} ${bulge} ${row} 0 ${row}`,
      class: isReplicating(backend) ? "unknown" : "down inactive",
    });
  }));
}

const MAX_GENERIC_ROWS = 8;

export function renderTopology(state) {
  const { generic } = state;
  const isPartial = generic && state.backends.length > MAX_GENERIC_ROWS;
  const backends = isPartial
    ? [...state.backends].sort((a, b) => b.share - a.share).slice(0, MAX_GENERIC_ROWS)
    : state.backends;
  const total = state.backends.reduce((sum, backend) => sum + backend.calls_per_second, 0);
  const shares = backends.map(backend => backend.calls_per_second / total || 0);
  render(byId("topology-note"), "Bands show traffic", !generic && "; arcs show replication",
    isPartial && ` to the busiest ${backends.length} of ${state.backends.length} backends`);
  render(byId("topology"),
    html("div", { class: "balancer" },
      strong("Balancer"),
      note(`${state.policy} policy`),
      !generic && note(state.write_routing === "leader" ? "writes to leader" : "writes by policy")),
    flows({ ...state, backends }, shares),
    html("div", { class: "nodes" }, backends.map((backend, i) => node(backend, shares[i], state))),
    !generic && replicationArcs(backends));
}
