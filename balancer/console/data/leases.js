// The leases and their keys. An ID is a decimal string, because a Number would round it.

import { byId, html, note, render } from "../dom.js";
import { formatCount, pluralize } from "../format.js";
import { call } from "./api.js";
import { jumpTo, paginate, paginateItems } from "./pager.js";
import { memory } from "./place.js";
import { expandable, keyText, link, load, replace, row } from "./widgets.js";

const PAGE_SIZE = 50;
const POLL_INTERVAL_MS = 1000;
const ENDED = "The lease has ended.";

// Hexadecimal, as in synodctl.
export function leaseText(id) {
  return html("code", {}, BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, "0"));
}

const describeTtl = ttl => `${formatCount(Number(ttl))} s remaining`;

// Keeps `status` current for as long as it is shown. A countdown would miss the renewals.
async function followTtl(id, status) {
  await new Promise(resolve => setTimeout(resolve, POLL_INTERVAL_MS));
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

function leaseRow(id, detail, isOpen) {
  return expandable([leaseText(id), note(detail)],
    container => load(container, signal => describeLease(id, signal)), isOpen);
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
    ? jumpTo(String(BigInt.asIntN(64, BigInt(`0x${text}`) - 1n)), text) : null;
  paginate(byId("leases"), async (after_id, signal) => {
    if (!isRoot) {
      return { items: note("Open a lease from one of its keys. The list requires the root role.") };
    }
    const { leases, more } = await call("store/leases", { after_id, limit: PAGE_SIZE }, { signal });
    const items = leases?.map(({ id, ttl_seconds = 0 }) => leaseRow(id,
      `granted for ${formatCount(Number(ttl_seconds))} s`, memory("leases", `open ${id}`)));
    return { items: items ?? note("No leases"), next: more && leases.at(-1).id };
  }, { jump: { label: "Go to ID", toPosition }, memory: memory("leases", "page") });
}
