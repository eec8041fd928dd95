// The shards of a sharded cluster, their ranges, and the latest move.

import { badge, byId, html, note, render, renderTable, strong } from "./dom.js";
import { formatBytes, formatCount, formatLatency, formatRate } from "./format.js";
import { poolLink } from "./model.js";

const MOVE_TONES = { running: "info", completed: "healthy", aborted: "warning" };

function describePhase({ phase, other, final_revision }) {
  return {
    copying: `copying to ${other}`,
    frozen: `frozen for the move to ${other}`,
    moved: `history through revision ${final_revision} in ${other}`,
    purging: `purging the copy in ${other}`,
    discarding: "discarding",
  }[phase];
}

function rangesOf(shard, ranges) {
  const items = ranges.filter(range => range.owner === shard.name).map(range => html("div", {},
    html("code", {}, range.prefix), " ", html("span", { class: "note" }, describePhase(range))));
  if (shard.name === "root") items.push(note("All unassigned keys"));
  return items.length > 0 ? items : note("None");
}

function readyCount(shard, backends) {
  const ready = backends.filter(backend => backend.shard === shard && backend.state === "ready");
  return `${ready.length} of ${shard.backends.length}`;
}

function describeMove({ prefix, source, destination, state, error, progress }) {
  return [
    html("p", {}, badge(state, MOVE_TONES[state]), " Move of ", html("code", {}, prefix),
      ` from ${source} to ${destination}`),
    progress && [
      html("progress", {
        value: progress.copied_keys, max: Math.max(progress.total_keys, 1),
        "aria-label": "Copied keys",
      }),
      note(`${formatCount(progress.copied_keys)} of ${formatCount(progress.total_keys)} keys, ` +
        `${formatBytes(progress.copied_bytes)}, ` +
        `${formatCount(progress.lag_revisions)} revisions behind`),
    ],
    state !== "completed" && error && note(error),
  ];
}

export function renderShards({ allShards, backends, sharding }) {
  byId("shards-panel").hidden = !allShards;
  byId("shard-events").hidden = !sharding;
  if (!allShards) return;
  const columns = [
    ["Shard", s => [
      html("a", { href: poolLink(s.name === "root" ? `${s.pool}/root` : s.pool) }, strong(s.name)),
      " ", badge(s.diagnosis.verdict),
    ]],
    ["Ranges", s => rangesOf(s, sharding.ranges)],
    ["Leader", s => s.leader || badge("none", "critical")],
    ["Backends ready", s => readyCount(s, backends)],
    ["Policy", s => s.policy],
    ["Size", s => [s.alarms.map(alarm => [badge(alarm, "critical"), " "]),
      formatBytes(s.db_size_bytes)]],
    ["Calls/s", s => formatRate(s.calls_per_second)],
    ["Errors/s", s => formatRate(s.errors_per_second)],
    ["Write p50", s => formatLatency(s.write_latency_us)],
  ];
  render(byId("shards-note"), `Map version ${sharding.map_version}`);
  render(byId("move"), sharding.move && describeMove(sharding.move));
  renderTable(byId("shards"), columns, sharding.shards, s => s.name);
}
