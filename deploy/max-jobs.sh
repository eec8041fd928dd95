#!/bin/bash
# Prints how many jobs can run at once, if each needs one core and MEMORY_MIB of memory. Respects
# the CPU affinity and the limits of a container or any other cgroup. SYNOD_JOBS overrides it.
#
#   deploy/max-jobs.sh MEMORY_MIB [ROOT]      ROOT is the parent of proc and sys (default: /)
set -euo pipefail

[[ ${1:-} = [1-9]* ]] || { echo "usage: max-jobs.sh MEMORY_MIB [ROOT]" >&2 && exit 2; }
job_bytes=$(($1 << 20))
root=${2:-}
if [ -n "${SYNOD_JOBS:-}" ]; then
  [[ ! $SYNOD_JOBS =~ ^[1-9][0-9]*$ ]] || exec echo "$SYNOD_JOBS"
  echo "SYNOD_JOBS is '$SYNOD_JOBS'; expected a positive number" >&2
  exit 1
fi

jobs=$(env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc)
limit_jobs() { jobs=$(($1 < jobs ? $1 : jobs)); }

# Reads the files of cgroup v2 and v1. Without a limit, they contain "max" or -1.
apply_cgroup() {
  local quota period bytes
  read -r quota period < <(cat "$1"/cpu.{max,cfs_quota_us,cfs_period_us} 2> /dev/null | xargs)
  [[ $quota != [1-9]* ]] || limit_jobs $(((quota + period - 1) / period))
  while read -r bytes; do
    [[ $bytes != [1-9]* ]] || limit_jobs $((bytes / job_bytes))
  done < <(cat "$1"/memory.{max,high,limit_in_bytes} 2> /dev/null)
}

available_kib=$(awk '/^MemAvailable:/ { print $2 }' "$root/proc/meminfo")
limit_jobs $((available_kib * 1024 / job_bytes))
# The limits of all ancestors apply. In a container, the mount point is the container's own cgroup.
while IFS=: read -r _ controllers path; do
  path+=/
  while [[ $path = */* ]]; do
    path=${path%/*}
    apply_cgroup "$root/sys/fs/cgroup/$controllers$path"
  done
done < <(cat "$root/proc/self/cgroup" 2> /dev/null)
echo $((jobs > 0 ? jobs : 1))
