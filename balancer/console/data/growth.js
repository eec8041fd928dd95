// The size of each shard against its quota, and the last backup. Requires the root role.

import { byId, html, note, render, strong } from "../dom.js";
import { formatBytes, formatCount, formatDateTime, formatPercent, pluralize } from "../format.js";
import { figure } from "../overview.js";
import { TimeChart } from "../time_chart.js";
import { call } from "./api.js";
import { errorNote } from "./widgets.js";

const MIN_RANGE_MS = 120_000;
const MIN_FORECAST_RANGE_MS = 600_000;
const NEAR_QUOTA = 0.8;
const MIN_SHARE_TO_DRAW_QUOTA = 0.25;  // A distant quota would flatten the curve.

const chart = new TimeChart(byId("growth"),
  { title: "Database size", unit: "on disk", format: formatBytes });
let shards = [];  // The root comes first.
let selectedName = "root";

function formatDuration(ms) {
  const [unit, length] = [["days", 86_400_000], ["h", 3_600_000], ["min", 60_000]]
    .find(([, unitMs]) => ms >= 2 * unitMs) ?? ["s", 1000];
  return `${formatCount(Math.max(ms, 0) / length)} ${unit}`;
}

async function fetchShard(name) {
  try {
    const response =
      await call("cluster/growth", {}, { shard: name !== "root" && name, timeoutSeconds: 5 });
    return {
      name, response,
      quota: Number(response.quota_bytes ?? 0),
      times: response.samples.map(({ age_ms = 0 }) => Date.now() - Number(age_ms)),
      sizes: response.samples.map(({ bytes = 0 }) => Number(bytes)),
    };
  } catch (error) {
    return { name, error };
  }
}

function describeTrend({ quota, times, sizes }) {
  const change = sizes.at(-1) - sizes[0];
  const period = times.at(-1) - times[0];
  const headroom = quota - sizes.at(-1);
  return [
    quota > 0 ? `${formatPercent(sizes.at(-1) / quota)} of the quota` : "No quota",
    `${change < 0 ? "−" : "+"}${formatBytes(Math.abs(change))} in ${formatDuration(period)}`,
    headroom > 0 && change > 0 && period >= MIN_FORECAST_RANGE_MS &&
      `full in ${formatDuration(headroom / change * period)} at this rate`,
  ].filter(Boolean).join(" · ");
}

function quotaItem(shard) {
  const { name, error, quota, sizes } = shard;
  const label = shards.length === 1 ? strong("Database") :
    html("button", { class: "link", name, "aria-pressed": name === selectedName }, name);
  if (error) return html("li", { class: "gauge" }, label, errorNote(error));
  const size = sizes.at(-1);
  return html("li", { class: `gauge ${size >= NEAR_QUOTA * quota ? "critical" : "info"}` }, label,
    html("span", {}, formatBytes(size), quota > 0 && ` of ${formatBytes(quota)}`),
    quota > 0 && html("progress", { value: size, max: quota, "aria-label": "Use of the quota" }),
    note(describeTrend(shard)));
}

function backupFigure({ error, response }) {
  if (error) return figure("Last backup", "–", "unknown");
  if (!response.backup_time_ms) return figure("Last backup", "None", "see synodctl backup", true);
  const time = Number(response.backup_time_ms);
  return figure("Last backup", `${formatDuration(Date.now() - time)} ago`, [
    `revision ${formatCount(BigInt(response.backup_revision ?? 0))} at ${formatDateTime(time)}`,
    html("div", {}, "A continuous backup reports every minute"),
  ]);
}

function renderChart({ name, error, quota, times, sizes }) {
  byId("growth").hidden = Boolean(error);
  if (error) return;
  const series = [{ label: shards.length > 1 ? name : "size", tone: "info", values: sizes }];
  if (quota > 0 && Math.max(...sizes) >= MIN_SHARE_TO_DRAW_QUOTA * quota) {
    series.push({ label: "quota", tone: "critical", values: sizes.map(() => quota) });
  }
  const end = times.at(-1);
  chart.show({ start: Math.min(times[0], end - MIN_RANGE_MS), end, times }, series);
}

function renderGrowth() {
  if (shards.length === 0) return;
  const total = shards.some(shard => shard.error) ? null :
    shards.reduce((sum, shard) => sum + shard.sizes.at(-1), 0);
  render(byId("growth-figures"),
    figure("Database size", formatBytes(total),
      shards.length > 1 ? `in ${pluralize(shards.length, "shard")}` : "on disk"),
    backupFigure(shards[0]));
  render(byId("quotas"), shards.map(quotaItem));
  renderChart(shards.find(shard => shard.name === selectedName) ?? shards[0]);
}

export async function refreshGrowth() {
  const root = await fetchShard("root");
  const names = root.response?.shards ?? shards.map(shard => shard.name);
  shards = [root, ...await Promise.all(names.slice(1).map(fetchShard))];
  renderGrowth();
}

export function installGrowth() {
  window.addEventListener("resize", renderGrowth);
  byId("quotas").addEventListener("click", ({ target }) => {
    selectedName = target.name ?? selectedName;
    renderGrowth();
  });
}
