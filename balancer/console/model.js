// Turns /state into what the panels show. A figure that appears in several panels is computed here,
// so that they cannot disagree.

import { compareNames, seriesTone } from "./format.js";

const sum = values => values.reduce((a, b) => a + b, 0);

// The balancer regards a damaged member and the members of a stopped shard as ready.
function displayState({ name, state }, shard) {
  if (state !== "ready") return state;
  if (shard.alarms?.includes("STOPPED")) return "stopped";
  const isDamaged = shard.diagnosis.problems.some(({ kind, member }) =>
    member === name && ["member_damaged", "failing_disk"].includes(kind));
  return isDamaged ? "damaged" : state;
}

// Returns `state` with these changes:
//
//   tab             The name of the page, and of the pool for a change of the policy.
//   policy          Null if the shards on the page have different policies.
//   allShards       True if the page covers several shards.
//   shards          The shards on the page. Any other pool counts as one shard without a name.
//   backends        The backends of all of them. Each has its `shard`, a unique `key`, a `tone`,
//                   and its `share` of all calls on the page.
//   unroutedShare   The share of the calls that reach no backend.
export function toModel(state) {
  const allShards = Boolean(state.sharding) && !state.shard;
  const shards = allShards ? state.sharding.shards
    : [{ ...state, name: "", calls_per_second: state.proxy.calls_per_second }];
  const totalRate = sum(shards.map(shard => shard.calls_per_second));
  const backends = shards.flatMap(shard => shard.backends
    .toSorted((a, b) => compareNames(a.name, b.name))
    .map(backend => ({
      ...backend,
      shard,
      key: `${shard.pool} ${backend.address} ${backend.name}`,
      tone: seriesTone(shard.name || backend.name),
      state: displayState(backend, shard),
      share: backend.share * shard.calls_per_second / totalRate || 0,
    })));
  const hasUnroutedCalls = shards.some(shard => shard.unrouted_calls_per_second > 0);
  const unroutedShare = hasUnroutedCalls ? 1 - sum(backends.map(backend => backend.share)) : 0;
  const tab = state.shard === "root" ? `${state.pool}/root` : state.pool;
  const policy = shards.every(shard => shard.policy === state.policy) ? state.policy : null;
  return { ...state, tab, policy, allShards, shards, backends, unroutedShare };
}

// Returns the current figures in the format of a sample of /history.
export function currentSample({ allShards, shards, backends, proxy }, timeMs) {
  const rates = (allShards ? shards : backends).map(item => [item.name, item.calls_per_second]);
  if (!allShards) rates.push(["none", shards[0].unrouted_calls_per_second]);
  return {
    ...proxy,
    time_ms: timeMs,
    [allShards ? "calls_by_shard" : "calls_by_backend"]:
      Object.fromEntries(rates.filter(([, rate]) => rate > 0)),
  };
}

// Returns the address of a pool's page. The name of the root alone is POOL/root.
export const poolLink = name => `?${new URLSearchParams({ pool: name })}`;
