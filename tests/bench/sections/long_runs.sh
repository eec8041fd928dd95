# The sections of compare.sh that run Synod alone, for a long time or with a lot of data.

record_soak() { # record_soak LOAD RATE: records synod-bench's output and the members' resource use.
  local line load
  while read -r line; do
    [[ $line == *elapsed_seconds* ]] && load=$1-interval || load=$1
    { echo "$line" && memory_of synod && disk_use_of synod; } |
      jq -s --argjson rate "$2" 'add + {$rate}' | record "$load" synod 0
    if (($(free_bytes) < 2 * 10 ** 9)); then
      remove_cluster synod
      fail "the disk is almost full; free some space or choose another disk with --data"
    fi
  done
}

run_soak() { # run_soak LOAD RATE MINUTES: RATE is in updates per second, or 0 for no limit.
  sides=(synod)
  require_space 20
  start_kubernetes
  # Exit code 2 stands for failed calls or missing events, which the page lists.
  {
    bench synod --operation=kubernetes "--rate=$2" --warmup=0s \
      "--duration=$(($3 * soak_minute_ms))ms" "--compact-interval=${soak_minute_ms}ms" \
      "--report-interval=$((soak_minute_ms / 6))ms" || [ $? = 2 ]
  } | record_soak "$1" "$2"
  log "$1: $(tail -n 1 "$results" | jq -c '{calls, events, compactions, failures}')"
}

section_soak_fixed() { run_soak soak-fixed "$soak_rate" 30; }

section_soak_full() { run_soak soak-full 0 45; }

# The speed of a shared machine drifts, so the soak alone cannot show whether a cluster slows down
# with age. The aging section alternates the same load with short runs on a control cluster.

revision_of() { # revision_of SIDE
  http_request "${addresses[$1]##*,}/v3/kv/range" --data '{"key": "AA=="}' | jq -r .header.revision
}

measure_update_rate() { # measure_update_rate ROUND: observes the running load for 20 s.
  local first last elapsed
  first=$(revision_of synod)
  timed sleep "$((soak_minute_ms / 3))e-3"
  last=$(revision_of synod)
  jq -n "{revision: $last, calls_per_second: (($last - $first) / $elapsed)}" |
    record aging synod "$1"
}

measure_cpu_speed() { # measure_cpu_speed ROUND: times a fixed amount of arithmetic.
  local elapsed
  timed awk "BEGIN { for (i = 0; i < $((5000000 / divisor)); i++) sum += i }"
  jq -n "{ms: (1000 * $elapsed)}" | record aging machine "$1"
}

section_aging() {
  local pid round client
  sides=(synod control)
  require_space 20
  start_kubernetes
  client=("$bin/synod-bench" "${dataset[@]}" --operation=kubernetes --fill=false --format=json)
  run aging "${client[@]}" "--endpoints=${addresses[synod]}" --warmup=0s --duration=2h \
    "--compact-interval=${soak_minute_ms}ms" "--report-interval=$((soak_minute_ms / 6))ms"
  for ((round = 1; round <= 90; round++)); do
    measure_update_rate $round
    # Suspending the client keeps its connections and watches open, so they age with the cluster.
    # The pause must be shorter than the client's call timeout of 10 s.
    kill -STOP "$pid"
    sleep "$warmup" # Let the members finish the calls in flight.
    measure_cpu_speed $round
    "${client[@]}" "--endpoints=${addresses[control]}" "--warmup=$((soak_minute_ms / 120))ms" \
      "--duration=$((soak_minute_ms / 24))ms" "--compact-interval=$((soak_minute_ms / 30))ms" |
      record aging control $round
    kill -CONT "$pid"
  done
  stop "$pid"
  record aging-interval synod 0 < "$work/aging.log" # The page lists any failed calls.
}

# In the large store, m3 is restarted and replaced while m1 and m2 serve a load.

ctl() { "$bin/synodctl" "--endpoints=${addresses[synod]%,*}" "$@"; }

m3_pid() { awk '{ print $3 }' <<< "${members[synod]}"; }

make_m3_follower() { [ "$(leader_of synod)" != "${addresses[synod]##*,}" ] || ctl move-leader m1; }

m3_serves_reads() { # The read is linearizable, so m3 must have caught up.
  kill -0 "$(m3_pid)" || fail "m3 has exited: $(tail -n 1 "$work/synod-m3.log")"
  http_request "${addresses[synod]##*,}/v3/kv/range" --data '{"key": "AA=="}'
}

m3_is_voter() { ctl member list | grep ' m3, .*false$'; }

start_m3() { # start_m3 POLL_SECONDS: returns when m3 serves reads.
  local pid address
  start_member synod 3 "$(initial_cluster synod 3)" existing
  members[synod]="${members[synod]% * } $pid "
  retry 1800 "$1" m3_serves_reads
}

measure_restarts() { # measure_restarts SIGNAL
  local round elapsed
  for ((round = 1; round <= rounds; round++)); do
    retry 60 0.5 make_m3_follower
    sleep "$long" # Accumulate writes that the restart has to recover.
    stop_with "$1" "$(m3_pid)"
    timed start_m3 0.02
    echo "{\"seconds\": $elapsed}" | record "large-restart-$1" synod "$round"
  done
}

join_m3() {
  start_m3 0.5
  retry 600 0.1 m3_is_voter
}

measure_join() {
  local elapsed
  timed join_m3
  echo "{\"seconds\": $elapsed}" | record large-join synod 0
}

under_load() { # under_load LOAD COMMAND...: records each second of a load while COMMAND runs.
  local pid
  run "$1" "$bin/synod-bench" "--endpoints=${addresses[synod]%,*}" "${dataset[@]}" --fill=false \
    --operation=mixed --read-percent=50 --rate=2000 "--seed=$RANDOM" --warmup=0s --duration=1h \
    --report-interval=1s --format=json
  "${@:2}"
  sleep 1.1 # Wait for the report on the last second.
  stop "$pid"
  record "$1" synod 0 < "$work/$1.log"
}

record_resources() { { memory_of synod && disk_use_of synod; } | jq -s add | record "$1" synod 0; }

section_large_store() {
  sides=(synod)
  require_space 36
  start_filled 2500000 4096
  log "filled the store"
  alternate measure large-get --operation=get "--duration=$long"
  record_resources large-filled
  under_load large-load-steady sleep $((10 / divisor))
  under_load large-load-TERM measure_restarts TERM
  under_load large-load-KILL measure_restarts KILL

  log "replacing a member" # A fourth copy of the store would need more disk space.
  retry 60 0.5 make_m3_follower
  retry 60 0.5 ctl member remove m3
  stop_with KILL "$(m3_pid)"
  rm -rf "$work/synod/m3"
  sync -f "$work"
  retry 60 0.5 ctl member add m3 "--peer-urls=$(initial_cluster synod 3 | sed 's/.*=//')"
  under_load large-load-join measure_join
  # A get fails if the new member lacks the key or its value.
  measure synod 0 large-new-member --operation=get "--endpoints=${addresses[synod]##*,}"
  record_resources large-joined
}
