// The leases and their keys. An ID is a decimal string, because a Number would round it.

import { badge, byId, html, note, render } from "../dom.js";
import { formatCount, pluralize } from "../format.js";
import { call } from "./api.js";
import { jumpTo, paginate, paginateItems } from "./pager.js";
import { memory } from "./place.js";
import { expandable, keyText, link, load, replace, row } from "./widgets.js";

const PAGE_SIZE = 50;
const POLL_INTERVAL_MS = 1000;
const ENDED = "The lease has ended.";

const unsigned = id => BigInt.asUintN(64, BigInt(id));  // The list is in this order.
const idBefore = id => String(BigInt.asIntN(64, BigInt(id) - 1n));
const pause = () => new Promise(resolve => setTimeout(resolve, POLL_INTERVAL_MS));

// Hexadecimal, as in synodctl.
export function leaseText(id) {
  return html("code", {}, unsigned(id).toString(16).padStart(16, "0"));
}

const describeTtl = ttl => `${formatCount(Number(ttl))} s remaining`;

// Keeps `status` current for as long as it is shown. A countdown would miss the renewals.
async function followTtl(id, status) {
  await pause();
  if (!status.isConnected) return;
  try {
    if (!document.hidden) {
      const { TTL = 0 } = await call("lease/timetolive", { ID: id }, { timeoutSeconds: 5 });
      if (TTL < 0) return status.closest("details > div")?.replaceChildren(note(ENDED));
      render(status, describeTtl(TTL));
    }
  } catch (error) {
    render(status, `remaining time unknown (${error.message})`);
  }
  followTtl(id, status);
}

async function describeLease(id, signal) {
  const { TTL = 0, keys = [] } = await call("lease/timetolive", { ID: id, keys: true }, { signal });
  if (TTL < 0) return note(ENDED);
  const list = html("div", {});
  paginateItems(list, keys.length, PAGE_SIZE,
    i => row(link("key", atob(keys[i]), keyText(atob(keys[i])))));
  const status = html("span", {}, describeTtl(TTL));
  followTtl(id, status);
  return [note(`${pluralize(keys.length, "key")}, `, status), list];
}

const detailOf = details => details.querySelector("summary .note");

function leaseRow(id, detail, isOpen) {
  return expandable([leaseText(id), note(detail)],
    container => load(container, signal => describeLease(id, signal)), isOpen);
}

// Returns those of `ids` that still exist. Usually takes one call. `ids` must be in list order.
async function findLiveLeases(ids) {
  const live = new Set();
  while (ids.length > 0) {
    const { leases = [], more } = await call("store/leases",
      { after_id: idBefore(ids[0]), limit: PAGE_SIZE }, { timeoutSeconds: 5 });
    for (const { id } of leases) live.add(id);
    ids = more ? ids.filter(id => unsigned(id) > unsigned(leases.at(-1).id)) : [];
  }
  return live;
}

// Marks the leases of a page that end, for as long as it is shown. `rows` maps IDs to their rows.
async function followLeases(rows) {
  const grants = new Map([...rows].map(([id, details]) => [id, detailOf(details).textContent]));
  const isShown = () => [...rows.values()].some(details => details.isConnected);
  for (await pause(); isShown(); await pause()) {
    if (document.hidden) continue;
    const live = await findLiveLeases([...rows.keys()]).catch(() => null);
    for (const [id, details] of rows) {
      const status = !live ? "state unknown" : live.has(id) ? grants.get(id) : null;
      render(detailOf(details), status ?? badge("ended", "critical"));
      if (!status) rows.delete(id);
    }
  }
}

// Shows one lease above the list.
export function showLease(id) {
  const details = leaseRow(id, "selected");
  replace(byId("lease"), details);
  details.open = true;
}

export function showLeases(isRoot) {
  replace(byId("lease"));
  const toPosition = text => /^[0-9a-f]{1,16}$/i.test(text) && BigInt(`0x${text}`) > 0n
    ? jumpTo(idBefore(`0x${text}`), text) : null;
  paginate(byId("leases"), async (after_id, signal) => {
    if (!isRoot) {
      return { items: note("Open a lease from one of its keys. The list requires the root role.") };
    }
    const { leases, more } = await call("store/leases", { after_id, limit: PAGE_SIZE }, { signal });
    if (!leases) return { items: note("No leases") };
    const items = leases.map(({ id, ttl_seconds = 0 }) => leaseRow(id,
      `granted for ${formatCount(Number(ttl_seconds))} s`, memory("leases", `open ${id}`)));
    followLeases(new Map(leases.map(({ id }, index) => [id, items[index]])));
    return { items, next: more && leases.at(-1).id };
  }, { jump: { label: "Go to ID", toPosition }, memory: memory("leases", "page") });
}
