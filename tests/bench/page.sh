#!/bin/bash
# Writes the page of a comparison, and its plots, from the figures that compare.sh has left.
#
#   tests/bench/page.sh build/bench/results.jsonl docs
set -euo pipefail
results=$1
output=$2
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# What the tables share. A figure is the median of its runs with the lowest and the highest; a ratio
# is taken within each round, and above one Synod is the better side.
# shellcheck disable=SC2016 # These are jq's variables.
functions='
  def median: sort | .[length / 2 | floor];
  def commas: tostring | if length > 3 then (.[:-3] | commas) + "," + .[-3:] else . end;
  def digits: if . >= 100 then round | commas elif . >= 10 then . * 10 | round / 10 else . * 100 | round / 100 end | tostring;
  def spread: if length == 0 then "–" else "\(median | digits) (\(min | digits)–\(max | digits))" end;
  def of($load; $side): map(select(.load == $load and .side == $side));
  def field($load; $side; $field): of($load; $side) | map(.[$field]);
  def ratios($load; $ours; $theirs; $field):
    . as $all | [of($load; $ours)[] as $a | ($all | of($load; $theirs))[] | select(.x == $a.x)
      | if $field == "calls_per_second" then $a[$field] / .[$field] else .[$field] / $a[$field] end];
  def verdict: if length == 0 then "–" elif min > 1 then "ahead" elif max < 1 then "**behind**" else "no clear difference" end;
  def against($target): if $target == null or length == 0 then "" elif median >= $target then "\($target): met" else "\($target): **missed**" end;
  def name($side; $what): {synod: "Synod", etcd: "etcd"}[$side] + ", " + $what;
'
table() { jq -s -r "$functions $1" "$results"; }
run() { jq -s -r "map(select(.load == \"run\"))[0] | $1" "$results"; }

plot() { # plot NAME JQ: from all results to the input of bench-plot
  jq -s "$functions $2" "$results" | "$root/build/release/bin/bench-plot" > "$output/benchmarks-$1.svg"
}

growth_plot() { # growth_plot WITH TITLE AXIS SCALE
  # shellcheck disable=SC2016
  plot "$1" 'map(select(.load | startswith("growth-'"$1"'-"))) as $all
    | {title: "'"$2"'", x: {title: "'"$3"'", scale: "'"$4"'", ticks: ($all | map(.x) | unique)},
       y: {title: "processor time per call, µs", scale: "logarithmic"},
       series: [("put", "get") as $what | ("synod", "etcd") as $side
         | {name: name($side; $what), points: ($all | of("growth-'"$1"'-" + $what; $side)
             | group_by(.x) | map([.[0].x, (map(.members_us) | median)]))}]}'
}

growth_plot keys "Cost by number of keys" "keys, with values of 256 bytes" logarithmic
growth_plot bytes "Cost by size of values" "bytes of a value" logarithmic
growth_plot connections "Cost by number of connections, 256 calls in flight" "connections" logarithmic
growth_plot members "Cost by number of members" "members" linear
# shellcheck disable=SC2016
plot latency '. as $all | {title: "Latency at half of the rate that etcd can take",
  x: {title: "percentile of the calls", scale: "percentile"}, y: {title: "milliseconds", scale: "logarithmic"},
  series: [("put", "get") as $what | ("synod", "etcd") as $side | {name: name($side; $what),
    points: ($all | of($what + "-half"; $side) | sort_by(.p99_ms) | .[length / 2 | floor].curve)}]}'

cat > "$output/benchmarks.md" << END
# Benchmarks

Written by \`tests/bench/compare.sh\` on $(run .date). Figures mean something only beside others of the same run: machines differ and are noisy.
So the sides take turns, round after round, with the same client (\`synod-bench\`), machine and disk. A figure is the median of $(run .rounds) runs of
$(run .seconds) s with the lowest and the highest; a ratio is taken within each round. Client, proxies and all members share $(run .cores) cores; other programs used
$(run '.busy[0]') % of them just before the run and $(run '.busy[1]') % just after.

Synod and etcd $(run .etcd) have three members each, default settings and durable writes; HAProxy $(run .haproxy) and nginx $(run .nginx) speak HTTP/2 to clients. There are
10,000 keys with values of 128 bytes, and 8 connections with 32 calls in flight on each, unless a row says otherwise. Latency counts from when a call was due.
What stands in the way where an target is missed: [ARCHITECTURE.md](ARCHITECTURE.md#what-limits-the-speed).

## Synod beside etcd

$(table '
  . as $all
  | "| load | Synod | etcd | Synod is better by | | target |", "|---|---|---|---|---|---|",
  (["get-leader", "linearizable gets at the leader, calls/s", "calls_per_second", 4],
   ["get", "linearizable gets over all members, calls/s", "calls_per_second", 4],
   ["serializable-get", "serializable gets, calls/s", "calls_per_second", 5],
   ["put", "puts, calls/s", "calls_per_second", 4],
   ["serializable-get-one", "one client in series: serializable get, p50 in ms", "p50_ms"],
   ["get-one", "one client in series: get, p50 in ms", "p50_ms", 2],
   ["put-one", "one client in series: put, p50 in ms", "p50_ms", 1.67],
   ["get-half", "gets at half of etcd'"'"'s top rate, p99 in ms", "p99_ms", 2],
   ["put-half", "puts at half of etcd'"'"'s top rate, p99 in ms", "p99_ms", 2],
   ["tls-get", "linearizable gets with TLS, calls/s", "calls_per_second", 3],
   ["tls-put", "puts with TLS, calls/s", "calls_per_second", 3],
   ["txn", "transactions of 100 puts of 256 bytes, calls/s", "calls_per_second", 2.5],
   ["range", "ranges of 10,000 keys, calls/s", "calls_per_second", 2.5]) as [$load, $text, $field, $target]
  | ($all | ratios($load; "synod"; "etcd"; $field)) as $ratios
  | "| \($text) | \($all | field($load; "synod"; $field) | spread) | \($all | field($load; "etcd"; $field) | spread) | \($ratios | spread) | \($ratios | verdict) | \($ratios | against($target)) |"')
$(table '
  map(select(.load == "memory")) as $memory
  | ("rss", "own") as $field | ($memory | map(select(.side == "synod") | .[$field]) | max) as $synod
  | ($memory | map(select(.side == "etcd") | .[$field]) | max) as $etcd
  | "| memory of the largest member with \($memory[0].x | commas) keys of 256 bytes\(if $field == "own" then ", without mapped files" else "" end), MB | \($synod / 1e6 | digits) | \($etcd / 1e6 | digits) | \($etcd / $synod | digits) | \([$etcd / $synod] | verdict) | \([$etcd / $synod] | against(if $memory[0].x == 1000000 then 4 else null end)) |"')
$(table '
  of("more-memory"; "synod") | "| memory of the largest member with \(.[0].x | commas) keys, MB | \(map(.rss) | max / 1e6 | digits) | – | – | | |"')

![Latency at half of the rate that etcd can take](benchmarks-latency.svg)

## Through the front door

Synod behind its own balancer, etcd behind HAProxy and behind nginx; calls a second.

$(table '
  . as $all
  | "| load | Synod, synod-balancer | etcd, HAProxy | etcd, nginx | better than HAProxy by | | target |", "|---|---|---|---|---|---|---|",
  (["get", "linearizable gets", 6], ["serializable-get", "serializable gets", 8], ["put", "puts", 4]) as [$what, $text, $target]
  | "door-\($what)" as $load | ($all | ratios($load; "synod-balancer"; "haproxy"; "calls_per_second")) as $ratios
  | "| \($text) | \([("synod-balancer", "haproxy", "nginx") as $side | $all | field($load; $side; "calls_per_second") | spread] | join(" | ")) | \($ratios | spread) | \($ratios | verdict) | \($ratios | against($target)) |"')

The two proxies in front of one and the same service, Synod's members as any gRPC server, which a serializable get costs least:

$(table '
  . as $all
  | "| load | synod-balancer | HAProxy | better than HAProxy by | | target |", "|---|---|---|---|---|---|",
  (["any-call", "calls/s", "calls_per_second", 1.4], ["any-call-one", "one client in series: p50 in ms", "p50_ms", 1.43]) as [$load, $text, $field, $target]
  | ($all | ratios($load; "plain-balancer"; "plain-haproxy"; $field)) as $ratios
  | "| \($text) | \([("plain-balancer", "plain-haproxy") as $side | $all | field($load; $side; $field) | spread] | join(" | ")) | \($ratios | spread) | \($ratios | verdict) | \($ratios | against($target)) |"')

## Watchers

At a cluster of one member, by \`watch-bench\`; medians of $(run .growth_rounds).

$(table '
  . as $all
  | "| | Synod | etcd | Synod is better by | |", "|---|---|---|---|---|",
  (.[] | select(.side == "synod" and .x == 1) | .load | select(startswith("watch "))) as $load
  | ($all | ratios($load; "synod"; "etcd"; "figure")) as $ratios
  | "| \($load | ltrimstr("watch ")) | \([("synod", "etcd") as $side | $all | field($load; $side; "figure") | spread] | join(" | ")) | \($ratios | spread) | \($ratios | verdict) |"')

## Processor time of a call

In microseconds, all threads of a process together. With every core busy, this is what decides the tables above.

$(table '
  . as $all
  | "| load | Synod'"'"'s members | etcd'"'"'s members | client |", "|---|---|---|---|",
  (["get-leader", "linearizable get at the leader"], ["get", "linearizable get"], ["serializable-get", "serializable get"],
   ["put", "put"], ["txn", "transaction of 100 puts"], ["range", "range of 10,000 keys"]) as [$load, $text]
  | "| \($text) | \($all | field($load; "synod"; "members_us") | spread) | \($all | field($load; "etcd"; "members_us") | spread) | \($all | field($load; "synod"; "client_us") | spread) |"')

$(table '
  . as $all
  | "| through a proxy | synod-balancer | HAProxy | nginx |", "|---|---|---|---|",
  (["get", "linearizable get"], ["serializable-get", "serializable get"], ["put", "put"]) as [$what, $text]
  | "| \($text) | \([("synod-balancer", "haproxy", "nginx") as $side | $all | field("door-\($what)"; $side; "proxy_us") | spread] | join(" | ")) |"')

## How the cost grows

Processor time of all members together for one call; each point is the median of its runs (their number: $(run .growth_rounds)) of $(run .growth_seconds) s.

![Cost by number of keys](benchmarks-keys.svg)
![Cost by size of values](benchmarks-bytes.svg)
![Cost by number of connections](benchmarks-connections.svg)
![Cost by number of members](benchmarks-members.svg)

$(table '
  [.[] | select((.failures // {}) != {}) | "\(.load) at \(.side): \(.failures | to_entries | map("\(.value) × \(.key)") | join(", "))"] | unique
  | if length == 0 then "No call failed in any run." else "Calls that failed:\n\n- " + join("\n- ") end')

## Run it yourself

\`\`\`sh
deploy/build.sh release
tests/bench/compare.sh                   # --quick: done in three minutes, and noisier
build/release/bin/synod-bench --help     # one load on one cluster
\`\`\`

## One durable write, one applied put

\`build/release/bin/log-sync-bench DIRECTORY\` makes 4 KiB durable again and again, by turns in the acceptor log and appended to a growing file.
\`build/release/bin/kv-apply-bench DIRECTORY\` applies puts and reads keys in a state machine of its own. Both print their table.
END
