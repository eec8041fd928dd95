// The picture of the cluster. Calls flow from the balancer on the left to one row per backend. The
// arcs on the right connect each leader to the other members.

import { badge, byId, html, note, render, strong, svg } from "./dom.js";
import { formatCount, formatPercent, formatRate, pluralize } from "./format.js";

const MAX_FLOW_WIDTH = 0.7;  // In rows.

// Drained and ejected members receive no calls but still replicate.
const isReplicating = ({ state }) => ["ready", "damaged", "draining", "ejected"].includes(state);

// Returns a drawing that is one unit wide and has one unit of height per row.
function links(className, rowCount, paths) {
  const viewBox = `0 -0.5 1 ${rowCount}`;
  return svg("svg",
    { class: className, viewBox, preserveAspectRatio: "none", "aria-hidden": true }, paths);
}

function describeProgress(backend, generic) {
  if (generic) return backend.reason || `${formatRate(backend.calls_per_second)} calls/s`;
  if (backend.role === "non-member" || !backend.applied_slot) return backend.reason;
  const slot = html("span", { class: "slot" }, ` · slot ${formatCount(backend.applied_slot)}`);
  if (backend.leader) return [`ballot ${backend.shard.leader_ballot_round}`, slot];
  if (backend.lag_slots > 0) return [`${pluralize(backend.lag_slots, "slot")} behind`, slot];
  if (!isReplicating(backend)) return backend.reason;
  return [backend.shard.leader ? "in sync" : "no leader", slot];
}

const toneOf = backend => backend.state === "ready" ? backend.tone : backend.state;

function node(backend, generic) {
  return html("div", { class: `node ${toneOf(backend)}`, title: backend.address },
    html("div", { class: "share" }, strong(formatPercent(backend.share)), note("of calls")),
    html("div", { class: "details" },
      html("div", { class: "title" },
        strong(backend.name),
        backend.leader && badge("leader", "info"),
        !generic && backend.role !== "voter" && badge(backend.role, "unknown"),
        badge(backend.state)),
      note(backend.shard.name && `${backend.shard.name} · `, describeProgress(backend, generic))));
}

// The bands start side by side at the balancer, as in a Sankey diagram.
function flows(backends) {
  const totalWidth = backends.reduce((sum, backend) => sum + backend.share * MAX_FLOW_WIDTH, 0);
  let nextStart = (backends.length - 1 - totalWidth) / 2;
  return links("flows", backends.length, backends.map((backend, row) => {
    const width = backend.share * MAX_FLOW_WIDTH;
    const start = nextStart;
    const end = row - width / 2;
    nextStart += width;
    const top = `M0 ${start} C0.5 ${start} 0.5 ${end} 1 ${end}`;
    const bottom = `v${width} C0.5 ${end + width} 0.5 ${nextStart} 0 ${nextStart}`;
    return svg("path", width > 0
      ? { d: `${top} ${bottom}`, class: `band ${toneOf(backend)}` }
      : { d: top, class: "unknown inactive" });
  }));
}

function replicationArcs(backends) {
  return links("replication", backends.length, backends.map((backend, row) => {
    const leaderRow = backends.findIndex(other => other.leader && other.shard === backend.shard);
    if (leaderRow < 0 || row === leaderRow || backend.role === "non-member") return null;
    const bulge = 0.4 + 0.9 * Math.abs(row - leaderRow) / backend.shard.backends.length;
    return svg("path", {
      d: `M0 ${leaderRow} C${bulge} ${leaderRow} ${bulge} ${row} 0 ${row}`,
      class: isReplicating(backend) ? "unknown" : "down inactive",
    });
  }));
}

const MAX_GENERIC_ROWS = 8;

export function renderTopology(model) {
  const { generic, unroutedShare } = model;
  const isPartial = generic && model.backends.length > MAX_GENERIC_ROWS;
  const backends = isPartial
    ? model.backends.toSorted((a, b) => b.share - a.share).slice(0, MAX_GENERIC_ROWS)
    : model.backends;
  render(byId("topology-note"), "Bands show traffic", !generic && "; arcs show replication",
    isPartial && ` to the busiest ${backends.length} of ${model.backends.length} backends`);
  render(byId("topology"),
    html("div", { class: "balancer" },
      strong("Balancer"),
      note(model.policy ? `${model.policy} policy` : "policy differs by shard"),
      !generic && note(model.write_routing === "leader" ? "writes to leader" : "writes by policy"),
      unroutedShare > 0 && badge(`${formatPercent(unroutedShare)} reach no backend`, "critical")),
    flows(backends),
    html("div", { class: "nodes" }, backends.map(backend => node(backend, generic))),
    !generic && replicationArcs(backends));
}
